import { readGroupProgress } from "#event-store/index.ts";
import { decompressIf } from "#event-store/row-groups/compression.ts";
import { GROUP_COLUMNS, splitColumns, type StoredGroup } from "#event-store/row-groups/pick.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { type RowGroupAudit } from "../../../sdk/admin.ts";
import { type Clients } from "../server/clients.ts";

// What tests ask about the row groups of the events in OpenSearch.

type Queryable = Pick<Tx, "query">;

/** Every subject, extension and payload value in every group, including the groups that queries no longer use. */
export async function readGroupText(db: Queryable): Promise<string> {
  const { rows } = await db.query<StoredGroup>({ text: `select ${GROUP_COLUMNS} from events.row_group` });
  return rows
    .flatMap((group) => [
      ...[group.subjects, ...group.extension_values].map(
        (each) => each && decompressIf(group.is_compressed, each),
      ),
      ...[...splitColumns(group, "payload"), ...splitColumns(group, "list")].flat(),
    ])
    .join("\n");
}

/** Whether groups are kept, and none waits to be rebuilt. */
export async function areGroupsBuilt(db: Queryable): Promise<boolean> {
  const { hasStarted, staleBefore } = await readGroupProgress(db);
  return hasStarted && staleBefore === undefined;
}

/** The audit's comparison of the groups with the documents. */
export interface GroupAudit extends Pick<RowGroupAudit, "building" | "differences"> {
  /** The stored events that are not in agreeing groups. */
  readonly otherEvents: number;
}

/** What {@link auditGroups} returns if every stored event is in exactly one group. */
export const ALL_AGREE: GroupAudit = { building: false, differences: [], otherEvents: 0 };

/** Runs the audit. The log must still have the record of every stored event. */
export async function auditGroups({ accounting }: Pick<Clients, "accounting">): Promise<GroupAudit> {
  const partitions = await Array.fromAsync(accounting.auditLog({}));
  const { building, differences, agreeingEvents } = partitions[0]!.rowGroups!;
  const stored = partitions.reduce((sum, each) => sum + each.stored, 0n);
  return { building, differences, otherEvents: Number(stored - agreeingEvents) };
}
