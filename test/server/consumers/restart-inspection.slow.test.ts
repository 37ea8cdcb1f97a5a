import { Code } from "@connectrpc/connect";
import { expect, test } from "vitest";

import { DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";

import { createClients, rejectionOf } from "../../support/server/clients.ts";
import { sql } from "../../support/server/poison.ts";
import { startWeir } from "../../support/weir.ts";

const HIDE_MEMBERS = "alter table event_log.member rename to hidden";
const LOG_ERROR = /Listing the members of group .* the database has no event log/;

test("a reset that cannot list the group's members gives the log's error, if possible before it stops the group", async () => {
  await using weir = await startWeir();
  const { consumers } = createClients(weir.baseUrl, await weir.token());
  const name = `consumers/${weir.group}`;
  const target = { case: "earliest", value: {} } as const;
  const reset = () => consumers.restartConsumer({ name, target, dryRun: false, wait: { seconds: 5n } });

  await sql(weir, HIDE_MEMBERS);
  const refused = reset();
  expect(await rejectionOf(refused)).toMatchObject({ code: Code.Unavailable, reason: "KAFKA_UNAVAILABLE" });
  await expect(refused).rejects.toThrow(LOG_ERROR);
  expect((await consumers.getConsumer({ name })).consumer!.desiredState).toBe(DesiredState.RUNNING);

  // The fault returns just as the next reset stops the group.
  await sql(
    weir,
    `alter table event_log.hidden rename to member;
    create function hide() returns trigger language plpgsql as $$ begin ${HIDE_MEMBERS}; return new; end $$;
    create trigger hide after insert on consumer.restart for each row execute function hide()`,
  );
  await expect(reset()).rejects.toThrow(LOG_ERROR);
});
