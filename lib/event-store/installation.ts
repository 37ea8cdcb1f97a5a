import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

/** The store that a process is configured for. Undefined means PostgreSQL. */
export type StoreChoice = Pick<OpenSearchConfig, "indexPrefix"> | undefined;

/** The PostgreSQL setting without which a session can neither store nor deliver, once OpenSearch keeps the events. */
export const USES_OPENSEARCH: Readonly<Record<string, string>> = { "weir.event_store": "opensearch" };

/** SQL condition: this session does not have {@link USES_OPENSEARCH}. */
export const USES_POSTGRES = "current_setting('weir.event_store', true) is distinct from 'opensearch'";

/** The PostgreSQL settings for the sessions of a process. */
export function sessionSettingsOf(choice: StoreChoice): Readonly<Record<string, string>> {
  return choice === undefined ? {} : USES_OPENSEARCH;
}

/** Returns the installation's store. */
export async function readStoreChoice(db: Pick<Tx, "query">): Promise<StoreChoice> {
  const text = `select index_prefix as "indexPrefix" from events.opensearch_store`;
  return (await db.query<NonNullable<StoreChoice>>({ text })).rows[0];
}

/** If a process's store is not the installation's, a message that says what to do. */
export function describeMismatch(installed: StoreChoice, configured: StoreChoice): string | undefined {
  if (installed?.indexPrefix === configured?.indexPrefix) return undefined;
  if (installed === undefined)
    return `This installation keeps its events in PostgreSQL, but WEIR_OPENSEARCH_URL is set. Unset it, or run \`${weirCommand("migrate")}\` with it, or \`${weirCommand("store move")}\` if there are events.`;
  return configured === undefined
    ? "This installation keeps its events in OpenSearch. Set WEIR_OPENSEARCH_URL."
    : `This installation's indices have another prefix. Set WEIR_OPENSEARCH_INDEX_PREFIX=${installed.indexPrefix}.`;
}

/** Makes OpenSearch the installation's store, and fences the processes that use PostgreSQL's. It copies nothing. */
export async function switchToOpenSearch(tx: Tx, { indexPrefix }: NonNullable<StoreChoice>): Promise<void> {
  await tx.query({ text: "select events.switch_to_opensearch($1)", values: [indexPrefix] });
}

/** Like {@link switchToOpenSearch}, but only if nothing was ever stored. Returns the installation's store. */
export function chooseOpenSearch(db: Database, choice: NonNullable<StoreChoice>): Promise<StoreChoice> {
  return transaction(db, async (tx) => {
    await tx.query({ text: "lock table consumer.checkpoint in share row exclusive mode" });
    const installed = await readStoreChoice(tx);
    const { rows } = await tx.query({
      text: "select from consumer.checkpoint where high_water > 0 or generation > 1",
    });
    if (installed !== undefined || rows.length > 0) return installed;
    await switchToOpenSearch(tx, choice);
    return choice;
  });
}
