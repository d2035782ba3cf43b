// Saves an order and its event in one transaction. The relay then publishes the event.

import { randomUUID } from "node:crypto";
import { DynamoDBClient, type Put, TransactWriteItemsCommand } from "@aws-sdk/client-dynamodb";

const MAX_CENTS = 1_000_000_000_000;
const dynamodb = new DynamoDBClient();

export type Order = { order_id: string; account_id: string; sku: string; quantity: number; amount_cents: number };

export async function placeOrder(order: Order): Promise<void> {
  if (!Number.isInteger(order.amount_cents) || order.amount_cents < 1 || order.amount_cents > MAX_CENTS) {
    throw new RangeError(`amount_cents must be an integer from 1 to ${MAX_CENTS}`);
  }
  const putOrder: Put = {
    TableName: process.env.ORDERS_TABLE,
    Item: { order_id: { S: order.order_id }, amount_cents: { N: String(order.amount_cents) } },
    ConditionExpression: "attribute_not_exists(order_id)",
  };
  const putEvent = outboxRow("OrderPlaced", "Order", order.order_id, 1, order);
  await dynamodb.send(new TransactWriteItemsCommand({ TransactItems: [{ Put: putOrder }, { Put: putEvent }] }));
}

/** Returns the put that adds an event to the outbox. */
function outboxRow(type: string, aggregateType: string, aggregateId: string, sequence: number, data: object): Put {
  const now = new Date();
  const event = {
    specversion: "1.0",
    id: randomUUID(),
    source: "/shop/checkout",
    type,
    subject: aggregateId,
    time: now.toISOString(),
    aggregatetype: aggregateType,
    sequence: String(sequence),
    data,
  };
  const aggregate = { S: `${aggregateType}#${aggregateId}` };
  const row = {
    pk: aggregate,
    sk: { S: event.id },
    pending: aggregate,
    body: { S: JSON.stringify(event) },
    route: { S: aggregateType },
    event_type: { S: type },
    sequence: { N: String(sequence) },
    created_at: { N: String(now.getTime()) },
  };
  return { TableName: process.env.OUTBOX_TABLE, Item: row, ConditionExpression: "attribute_not_exists(pk)" };
}
