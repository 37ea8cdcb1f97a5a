import { type Instruments } from "./instrument.ts";

interface ByOutbox {
  readonly outbox: string;
}

export interface OutboxCounters {
  "weir.outbox.entries": ByOutbox & { readonly outcome: "published" | "failed" | "poisoned" };
  "weir.outbox.pass.failures": ByOutbox;
}

export interface OutboxHistograms {
  "weir.outbox.claim.size": ByOutbox;
}

export interface OutboxGauges {
  "weir.outbox.up": ByOutbox;
  "weir.outbox.pending": ByOutbox;
  "weir.outbox.oldest.age": ByOutbox;
  "weir.outbox.poisoned": ByOutbox;
  "weir.outbox.relays": ByOutbox;
}

const labels = { outbox: "an id from WEIR_OUTBOXES" };

export const OUTBOX_COUNTERS: Instruments<OutboxCounters> = {
  "weir.outbox.entries": {
    unit: "{entry}",
    help: "Outbox entries that this worker has published, rejected and scheduled for a retry, or poisoned.",
    labels: { ...labels, outcome: ["published", "failed", "poisoned"] },
  },
  "weir.outbox.pass.failures": {
    unit: "{pass}",
    help: "Iterations of the relay's loop that published nothing because the event log or the outbox's database failed.",
    labels,
  },
};

export const OUTBOX_HISTOGRAMS: Instruments<OutboxHistograms, { readonly buckets: readonly number[] }> = {
  "weir.outbox.claim.size": {
    unit: "{entry}",
    help: "Entries claimed in one iteration of the relay's loop. Iterations that claim nothing are not counted.",
    labels,
    buckets: [1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 5_000],
  },
};

export const OUTBOX_GAUGES: Instruments<OutboxGauges> = {
  "weir.outbox.up": {
    unit: "{outbox}",
    help: "1 if the server could read the outbox at its last check, otherwise 0. At 0 the outbox's other gauges are absent.",
    labels,
  },
  "weir.outbox.pending": { unit: "{entry}", help: "Outbox entries waiting to be published.", labels },
  "weir.outbox.oldest.age": {
    unit: "s",
    help: "The age of the oldest pending outbox entry, or 0 if there is none.",
    labels,
  },
  "weir.outbox.poisoned": {
    unit: "{entry}",
    help: "Poisoned outbox entries. Each needs an operator to requeue or discard it.",
    labels,
  },
  "weir.outbox.relays": {
    unit: "{worker}",
    help: "Workers that have reported in the last minute that they relay the outbox without errors. At 0, nothing is published.",
    labels,
  },
};
