import { type MethodCase } from "./delivery-methods.ts";

const SERVICE = "weir.admin.v1.ErasureService";
const item = { name: "events/%2Fgone:1", time: "2026-01-01T00:00:00Z", eraseTime: "2026-01-02T00:00:00Z" };

/** SQL that creates the erasure "erasures/1", which was cancelled. */
export const CANCELLED_ERASURE = `insert into admin.erasure (state, reason, outboxes, started_by, started_at, ended_at)
  values ('CANCELLED', '', '{}', 'alice', now(), now())`;

const erasure = { name: "erasures/1", state: "ERASURE_STATE_CANCELLED" };

/** The methods of ErasureService, for a database that has {@link CANCELLED_ERASURE}. */
export const ERASURE_METHODS: Readonly<Record<string, MethodCase>> = {
  [`${SERVICE}/StartErasure`]: [{ filter: "subject = nobody" }, { erasure: { dryRun: true } }],
  [`${SERVICE}/GetErasure`]: [{ name: erasure.name }, { erasure }],
  [`${SERVICE}/ListErasures`]: [{}, { erasures: [erasure] }],
  [`${SERVICE}/CancelErasure`]: [{ name: erasure.name }, { erasure }],
  [`${SERVICE}/ListErasedItems`]: [{}, {}],
  [`${SERVICE}/ApplyErasedItems`]: [{ items: [item] }, { erasure: { counts: { events: "1" } } }],
};
