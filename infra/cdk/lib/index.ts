export { createAlarmTopic } from './alarm-topic';
export { Consumer, type ConsumerProps, type Operation } from './consumer';
export { createDashboard } from './dashboard';
export { createFunction, type FunctionSettings } from './function';
export { Outbox, type Destination, type OutboxProps, type RouteSettings, type WriteOptions } from './outbox';
export { createInboxTable, createPendingCallsTable, createQuarantineTable } from './tables';
