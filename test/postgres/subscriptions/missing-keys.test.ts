import { beforeAll, expect, test } from "vitest";

import { listDeliveryWorkers } from "#postgres/deliveries/push/workers.ts";
import { listSubscriptions } from "#postgres/subscriptions/read.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

// A ciphertext starts with the eight bytes of its key's id.
beforeAll(async () => {
  await suite.db.pool.query(`
    insert into delivery.subscription (id, secrets, deleted_at, description, filter, ordered, retry, destination)
    select id, secrets::bytea, deleted_at, '', '', false, '{}', '{"kind": "webhook"}'
    from (values ('acme/old', 'old key secrets', null), ('acme/new', 'new key secrets', null),
      ('acme/keyless', null, null), ('acme/deleted', 'lost keysecrets', now())) as given (id, secrets, deleted_at);
    insert into delivery.queue (subscription, last_success_at) select key, now() + '1 s' from delivery.subscription;
    insert into delivery.worker (name, key_ids, alive_until)
    select name, key_ids::bytea[], now() + alive::interval
    from (values ('both keys', '{"old key ", "new key "}', '1 h'), ('old key', '{"old key "}', '1 h'),
      ('gone', '{}', '-1 h')) as given (name, key_ids, alive)`);
});

test("only a live worker that lacks a key in use is reported", async () => {
  const workers = await listDeliveryWorkers(suite.db);
  expect(workers.map(({ worker, lacksKey }) => [worker, lacksKey])).toEqual([
    ["both keys", false],
    ["old key", true],
  ]);
});

test("the webhooks of that key are failing for the operator, and a tenant is not told", async () => {
  async function list(tenant: string | undefined, isFailing: boolean) {
    const query = { owner: "acme", restriction: { tenant }, text: "", state: undefined, isFailing };
    const views = await listSubscriptions(suite.db, { ...query, after: "", limit: 10 });
    return views.map(({ subscription, missingKey }) => `${subscription.id}: ${missingKey?.worker ?? "-"}`);
  }
  expect(await list(undefined, true)).toEqual(["acme/new: old key"]);
  expect(await list(undefined, false)).toEqual(["acme/keyless: -", "acme/new: old key", "acme/old: -"]);
  expect(await list("acme", true)).toEqual([]);
  expect(await list("acme", false)).toEqual(["acme/keyless: -", "acme/new: -", "acme/old: -"]);
});
