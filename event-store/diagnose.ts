import { diagnoseOpenSearch } from "./opensearch/diagnose.ts";
import { describeMismatch, readStoreChoice } from "./installation.ts";
import { openDoctorPool } from "#postgres/diagnose.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

export { DATABASE_CHECKS } from "./postgres/diagnose.ts";

/** Checks that the settings choose the installation's event store, and then OpenSearch if they choose that. */
export async function checkStore({
  database,
  opensearch: { cluster },
}: Pick<Config, "database" | "opensearch">): Promise<readonly Finding[]> {
  await using db = openDoctorPool(database.url);
  // The PostgreSQL checks report a database that is unavailable or not migrated.
  const state = await readStoreChoice(db.pool).then(
    (installed) => ({ mismatch: describeMismatch(installed, cluster) }),
    () => undefined,
  );
  const mismatch = state?.mismatch;
  const message = "These settings do not choose this installation's store, so no process would start.";
  const findings: readonly Finding[] =
    mismatch === undefined ? [] : [{ check: "Event store", status: "problem", message, remedy: mismatch }];
  if (cluster === undefined) return findings;
  const isInstalled = state !== undefined && mismatch === undefined;
  return [...findings, ...(await diagnoseOpenSearch(cluster, isInstalled ? db : undefined))];
}
