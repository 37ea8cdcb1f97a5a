import { type Instruments } from "./instrument.ts";

export interface LossGauges {
  "weir.losses.unacknowledged": { readonly topic: string };
}

export const LOSS_GAUGES: Instruments<LossGauges> = {
  "weir.losses.unacknowledged": {
    unit: "{period}",
    help: "Periods in which the event log may have lost events, plus OpenSearch indices that have lost events, without the losses that an operator has acknowledged. Every worker with the maintain role counts all of them once a minute, so take the maximum.",
    labels: { topic: "a topic's name" },
  },
};
