// Charges an account once per order, although SQS can deliver an order more than once.

import {
  DynamoDBClient,
  type TransactWriteItem,
  TransactionCanceledException,
  TransactWriteItemsCommand,
} from "@aws-sdk/client-dynamodb";
import type { Order } from "./producer.js";

const dynamodb = new DynamoDBClient();

type Event = { id: string; source: string; type: string; schemaversion?: string; data: Order };
type Batch = { Records: { messageId: string; body: string }[] };

/** Fails a message whose type or version has no handler yet, because acknowledging it would lose its event. */
class UnknownEventType extends Error {
  override name = "UnknownEventType";
}

/** Returns the messages that SQS delivers again. */
export async function handler(batch: Batch) {
  const batchItemFailures: { itemIdentifier: string }[] = [];
  for (const { messageId, body } of batch.Records) {
    try {
      const event: Event = JSON.parse(body);
      if (event.type !== "OrderPlaced" || Number(event.schemaversion ?? 1) !== 1) throw new UnknownEventType();
      await charge(event);
    } catch (error) {
      // Its message can contain the order.
      console.error(`message ${messageId} is retried after ${error instanceof Error ? error.name : "an error"}`);
      batchItemFailures.push({ itemIdentifier: messageId });
    }
  }
  return { batchItemFailures };
}

async function charge(event: Event): Promise<void> {
  // JSON.parse has rounded an integer that is not safe.
  if (!Number.isSafeInteger(event.data.amount_cents) || event.data.amount_cents < 0) {
    throw new RangeError("amount_cents is negative, fractional or too large");
  }
  const debit = {
    TableName: process.env.ACCOUNTS_TABLE,
    Key: { account_id: { S: event.data.account_id } },
    UpdateExpression: "ADD balance_cents :amount",
    ConditionExpression: "attribute_exists(account_id)",
    ExpressionAttributeValues: { ":amount": { N: String(-event.data.amount_cents) } },
  };
  await commitOnce("billing", event, [{ Update: debit }]);
}

/** Commits the effects and the inbox key together, or nothing if this consumer has applied the event before. */
async function commitOnce(consumer: string, event: Event, effects: TransactWriteItem[]): Promise<void> {
  const source = event.source.replaceAll("%", "%25").replaceAll("#", "%23");
  const now = Date.now();
  const inboxKey = {
    TableName: process.env.INBOX_TABLE,
    Item: {
      pk: { S: `${consumer}#${source}#${event.id}` },
      event_type: { S: event.type },
      processed_at: { N: String(now) },
      expires_at: { N: String(Math.floor(now / 1000) + 90 * 86_400) },
    },
    ConditionExpression: "attribute_not_exists(pk)",
  };
  try {
    await dynamodb.send(new TransactWriteItemsCommand({ TransactItems: [{ Put: inboxKey }, ...effects] }));
  } catch (error) {
    const reasons = error instanceof TransactionCanceledException ? error.CancellationReasons : undefined;
    if (reasons?.[0]?.Code !== "ConditionalCheckFailed") throw error;
  }
}
