import { ConnectError } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { decodeTailCursor, encodeTailCursor } from "#core/tail/cursor.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { ErrorInfoSchema } from "#gen/google/rpc/error_details_pb.ts";
import { OnLag } from "#gen/weir/v1/tail_pb.ts";
import { transaction } from "#postgres/db/tx.ts";
import { switchToKafka } from "#postgres/log/move.ts";

import { createOpenTail } from "../../../server/tail/moved-log.ts";
import { MOVED_TOPIC } from "../../../server/tail/request.ts";
import { commit } from "../../support/event-store/fixture.ts";
import { useDatabase } from "../../support/postgres/fixture.ts";
import { tailParts, tailQuery } from "./parts.ts";

const suite = useDatabase();
/** Stands for a replica that has nothing yet. */
const lagging = useDatabase();

test("after a move, a cursor from before a restore does not skip the offsets that were reused", async () => {
  const { db } = suite;
  const store = createEventStore(db);
  const topic = POSTGRES_TOPICS.events;
  const { since } = await store.logProgress({ group: "g", topic });
  const position = { offsets: new Map([[0, 2n]]), since };
  await db.pool.query("insert into event_log.topic (name, retention_ms, restored_at) values ($1, 1, now())", [
    topic,
  ]);
  await commit(
    { db, store },
    [0n, 1n].map((offset) => ({ topic, offset })),
  );
  await transaction(db, switchToKafka);

  const parts = tailParts(store, { group: "g", topic: "on-kafka" }, new Map());
  const open = (value: string, onLag: OnLag = OnLag.CATCH_UP) =>
    createOpenTail(parts, store)(
      parts,
      tailQuery(parts.topic, { start: { case: "cursor", value }, onLag }),
      new AbortController().signal,
    );
  const oldestFor = async (cursor: string): Promise<string> => {
    const error = await open(cursor).catch((reason: unknown) => reason);
    return ConnectError.from(error).findDetails(ErrorInfoSchema)[0]!.metadata["oldest_cursor"]!;
  };
  const messagesFrom = async (cursor: string, onLag?: OnLag) =>
    (await Array.fromAsync((await open(cursor, onLag)).earlier)).map(({ message }) => message);
  const both = { case: "batch", value: { events: [{}, {}] } };
  const end = { case: "heartbeat" };

  // The second was issued after an earlier move, which the restore undid.
  for (const issuedFor of [topic, MOVED_TOPIC]) {
    const oldest = await oldestFor(encodeTailCursor(position, issuedFor));
    expect(decodeTailCursor(oldest, MOVED_TOPIC)).toMatchObject({ value: { offsets: new Map() } });
    expect(await messagesFrom(oldest)).toMatchObject([both, end]);
  }
  expect(await messagesFrom(encodeTailCursor(position, MOVED_TOPIC), OnLag.SKIP)).toMatchObject([
    { case: "gap" },
    both,
    end,
  ]);
  // As Weir 0.4 issued them.
  expect(await messagesFrom(encodeTailCursor({ ...position, since: 0 }, MOVED_TOPIC))).toEqual([]);
});

test("a tail stays in the earlier log while its replica lacks the end of that", async () => {
  const { db } = suite;
  const store = createEventStore(db);
  const topic = POSTGRES_TOPICS.events;
  await commit({ db, store }, [{ topic, partition: 1, offset: 0n }]);
  const { since } = await store.logProgress({ group: "g", topic });
  const value = encodeTailCursor({ offsets: new Map(), since }, MOVED_TOPIC);

  const parts = tailParts(createEventStore(lagging.db), { group: "g", topic: "on-kafka" }, new Map());
  const query = tailQuery(parts.topic, { start: { case: "cursor", value } });
  const { cursor } = await createOpenTail(parts, store)(parts, query, new AbortController().signal);
  expect(cursor).toBe(value);
});
