import { type MethodCase } from "./delivery-methods.ts";

const SERVICE = "weir.admin.v1.OutboxAdminService";
const parent = "outboxes/shop";
const name = `${parent}/entries/1`;

/** The methods of OutboxAdminService, for a server that has {@link poisonedOutbox} as "shop". */
export const OUTBOX_METHODS: Readonly<Record<string, MethodCase>> = {
  [`${SERVICE}/ListOutboxes`]: [{}, { outboxes: [{ name: parent, poisoned: "1" }] }],
  [`${SERVICE}/GetOutbox`]: [{ name: parent }, { outbox: { relayState: "RELAY_STATE_STOPPED" } }],
  [`${SERVICE}/ListOutboxEntries`]: [
    { parent, state: "OUTBOX_ENTRY_STATE_POISONED" },
    { entries: [{ name }] },
  ],
  [`${SERVICE}/GetOutboxEntry`]: [{ name }, { entry: { recordedEvent: { data: "e30=" } } }],
  [`${SERVICE}/RequeueOutboxEntries`]: [
    { parent, allPoisoned: true },
    { entries: [{ name }], dryRun: true },
  ],
  [`${SERVICE}/ResendOutboxEntries`]: [{ parent, since: "2026-01-01T00:00:00Z" }, { dryRun: true }],
  [`${SERVICE}/ForgetOutbox`]: [{ databaseId: "1/1" }, {}],
  [`${SERVICE}/DiscardOutboxEntries`]: [
    { parent, names: [name] },
    { entries: [{ name }], dryRun: true },
  ],
};
