/** The required settings of a consumer, for tests that are about others. */
export const OPEN = { senders: 'anyone', alarmTopic: 'none' } as const;
/** The same for an outbox. */
export const OPEN_OUTBOX = { ...OPEN, keepDays: 0 } as const;
