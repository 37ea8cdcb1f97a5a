import { type Instruments, type Unlabelled } from "./instrument.ts";

export interface DeadLetterGauges {
  "weir.dead_letters.unresolved": Unlabelled;
}

export const DEAD_LETTER_GAUGES: Instruments<DeadLetterGauges> = {
  "weir.dead_letters.unresolved": {
    unit: "{record}",
    help: "Dead letters that need an operator to replay or resolve them. Every worker with the maintain role counts all of them once a minute, so take the maximum.",
    labels: {},
  },
};
