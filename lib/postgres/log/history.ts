import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";

import { microsSql } from "../db/encoding/columns.ts";
import { type Tx } from "../db/tx.ts";

const HISTORY = `
select concat(event_log.current_server(), ' ', ${microsSql("restored_at")}) as id from event_log.topic where name = $1`;

/**
 * Returns a text that changes whenever a topic in this database may have lost its newest records, so that other records get their
 * offsets: at a restore, a failover or a restart. It is empty for a Kafka topic, which does not go back with the database.
 */
export async function readHistoryId(db: Pick<Tx, "query">, topic: string): Promise<string> {
  if (topic !== POSTGRES_TOPICS.events) return "";
  return (await db.query<{ id: string }>({ text: HISTORY, values: [topic] })).rows[0]?.id ?? "";
}
