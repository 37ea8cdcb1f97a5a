import { type RowGroupAudit } from "../../sdk/admin.ts";
import { toDate } from "../command/time.ts";
import { formatCount, plural } from "../output/progress.ts";

/** The comparison of the row groups with the documents in OpenSearch, as the JSON report has it. */
export interface RowGroups {
  readonly agreeingEvents: number;
  readonly differences: readonly Difference[];
  readonly building: boolean;
}

interface Difference {
  readonly index: string;
  /** Such as "2027-01-09". */
  readonly day: string;
  readonly documentEvents: number;
  readonly groupedEvents: number;
}

/** Converts the server's result. */
export function toRowGroups({ agreeingEvents, differences, building }: RowGroupAudit): RowGroups {
  return {
    agreeingEvents: Number(agreeingEvents),
    differences: differences.map(({ index, startTime, documentEvents, groupedEvents }) => ({
      index,
      day: toDate(startTime!).toISOString().slice(0, 10),
      documentEvents: Number(documentEvents),
      groupedEvents: Number(groupedEvents),
    })),
    building,
  };
}

/** A line of the report. */
export function describeDifference({ index, day, documentEvents, groupedEvents }: Difference): string {
  const difference =
    documentEvents === groupedEvents
      ? "other payloads than the documents"
      : `${plural(groupedEvents, "event")}, but the index has ${formatCount(documentEvents)}`;
  return `${index}: the row groups of ${day} have ${difference}`;
}

/** The verdict on the row groups. */
export function describeRowGroups({ agreeingEvents, differences, building }: RowGroups): string {
  if (differences.length > 0)
    return "The row groups differ from the documents, so statistics of those days may be wrong. A worker with the maintain role rebuilds them at its next check.";
  const agree = `The row groups of ${plural(agreeingEvents, "event")} agree with the documents.`;
  return building ? `${agree} The others are still being built: see weir status.` : agree;
}
