export { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "../lib/core/outbox/install-sql.ts";
export { createInbox, type InboxOptions } from "./inbox/create-inbox.ts";
export { type Inbox, InboxError } from "./inbox/inbox.ts";
export { markAllHandled, markHandled } from "./inbox/mark-handled.ts";
export type { DrizzleTransaction, PgTransaction, Statement, Transaction } from "./outbox-transaction.ts";
export type { OutboxOptions } from "./outbox/checker.ts";
export { createOutbox, type Outbox, type OutboxEvent, recordEventStatement } from "./outbox/create-outbox.ts";
