import { type Instruments, type Unlabelled } from "./instrument.ts";

export interface OpenSearchGauges {
  "weir.opensearch.status": { readonly status: "green" | "yellow" | "red" | "unreachable" };
  "weir.opensearch.indices": Unlabelled;
}

export const OPENSEARCH_GAUGES: Instruments<OpenSearchGauges> = {
  "weir.opensearch.status": {
    unit: "{cluster}",
    help: "1 for the health of Weir's OpenSearch indices as this server sees it, and 0 for the other statuses. Yellow means that a replica is missing, and red that a primary shard is missing. Absent if PostgreSQL keeps the events.",
    labels: { status: ["green", "yellow", "red", "unreachable"] },
  },
  "weir.opensearch.indices": {
    unit: "{index}",
    help: "OpenSearch indices that hold events, as of the maintain role's last round.",
    labels: {},
  },
};
