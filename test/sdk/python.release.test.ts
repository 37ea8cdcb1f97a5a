import { randomBytes } from "node:crypto";
import { globSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";

import { read } from "../support/markdown.ts";
import { createApplication, type Application } from "../support/outbox/application.ts";
import { startWeir } from "../support/weir.ts";
import {
  bash,
  env,
  installPackage,
  installTools,
  project,
  python,
  TIMEOUT_MS,
  withoutNode,
} from "./python.ts";
import { testPythonScenarios } from "./scenarios/python.suite.ts";

/** Prints the id and the data of each event that matches the filter in its argument. */
const SEARCH = `
import os, sys, weir
for event in weir.Client(os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"]).search(sys.argv[1], with_data=True):
    print(event.id, event.data_bytes.decode())`;

/** Loads the events a, b and c, with each kind of connection that mark_all_handled takes. */
const LOAD_BATCH = `
import asyncio, os, django.conf, django.db, psycopg, pytest, sqlalchemy.orm, weir, outbox_batch
url, client = os.environ["DATABASE_URL"], weir.Client(os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"])
a, b, c = sorted(client.search("type = batched"), key=lambda event: event.id)
with pytest.raises(TypeError, match="none is open"):
    weir.mark_all_handled(psycopg.connect(url, autocommit=True), "warehouse", [a])
with psycopg.connect(url) as connection:
    connection.execute("select weir.mark_handled(%s, %s, %s, %s)", ("warehouse", b.source, b.id, b.message.time_text))
for _ in range(2): outbox_batch.load([c, b, a, c], [])
with sqlalchemy.orm.Session(sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(url))) as session:
    assert weir.mark_all_handled(session.connection().connection, "sqlalchemy", [b, a, b]) == [b, a]
options = psycopg.conninfo.conninfo_to_dict(url)
django.conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": options["dbname"], "OPTIONS": options}})
from django.db.transaction import atomic
with atomic():
    assert weir.mark_all_handled(django.db.connection, "django", [b, a, b]) == [b, a]
async def mark():
    async with await psycopg.AsyncConnection.connect(url, row_factory=psycopg.rows.dict_row) as connection:
        assert await weir.mark_all_handled_async(connection, "async", [b, a, b]) == [b, a]
asyncio.run(mark())`;

describe.skipIf("missing" in python)("the Python package", { timeout: TIMEOUT_MS }, () => {
  beforeAll(installPackage, TIMEOUT_MS);
  beforeAll(installTools, TIMEOUT_MS);

  test("a git URL and an sdist give the same files as the folder", async () => {
    await withoutNode(`
      pip install --no-deps --target from-git "git+file://$WEIR#subdirectory=sdk/python"
      (cd "$WEIR/sdk/python" && hatchling build --target sdist --directory "${project}")
      pip install --no-deps --target from-sdist weir_sdk-*.tar.gz
      for copy in from-git from-sdist; do
        diff -r -x __pycache__ $copy/weir .venv/lib/*/site-packages/weir
      done`);
    // Nothing else is installed, such as a top-level google or io.
    const { version } = JSON.parse(read("package.json")) as { version: string };
    const installed = globSync("*", { cwd: join(project, "from-sdist") });
    expect(installed.toSorted()).toEqual(["weir", `weir_sdk-${version}.dist-info`]);
  });

  describe("with a Weir", () => {
    let shop: Application;

    beforeAll(async () => {
      await using stack = new AsyncDisposableStack();
      shop = stack.use(await createApplication());
      const settings = {
        WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
        WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
      };
      const weir = stack.use(await startWeir({ serve: true, env: settings }));
      const token = await weir.token();
      Object.assign(env, {
        WEIR_URL: weir.baseUrl,
        WEIR_TOKEN: token,
        SHOP_KEY: token,
        DATABASE_URL: shop.appUrl,
      });
      await shop.owner.query(`
        create table orders (id int primary key, total int);
        grant create on schema public to ${shop.appRole};
        grant execute on function weir.mark_handled to ${shop.appRole};
        grant select, insert on orders to ${shop.appRole}, ${shop.otherRole}`);
      const started = stack.move();
      return () => started.disposeAsync();
    }, TIMEOUT_MS);

    const search = (filter: string): Promise<string> => bash(`python -c '${SEARCH}' '${filter}'`);

    describe("passes the scenarios", () => {
      testPythonScenarios(join(project, ".venv/bin/python"), "release");
    });

    test("the rest of its own tests pass", async () => {
      expect(await bash(`pytest -q -m release "$WEIR/sdk/python/tests"`)).toMatch(/^\d+ passed/m);
    });

    test("the README's unit tests pass", async () => {
      const secret = `whsec_${randomBytes(32).toString("base64")}`;
      expect(await bash(`WEBHOOK_SECRET=${secret} pytest -q test_shop.py`)).toMatch(/^2 passed/m);
    });

    test("the README publishes a pydantic model with the asynchronous client", async () => {
      const [, id] = /:(\S+)\n$/.exec(await bash("python publish_async.py"))!;
      await expect
        .poll(() => search(`id = "${id}"`))
        .toMatch(/ \{"orderId":"[\da-f-]{36}","amount":"19\.90"\}/);
    });

    test("the README's batch handler loads each event once", async () => {
      await shop.owner.query(`create table sales (id text); grant insert on sales to ${shop.appRole}`);
      // PostgreSQL rounds these nanoseconds up, whereas a datetime drops them.
      const time = new Date().toISOString().replace("Z", "456789Z");
      await bash(
        `for id in a b c; do weir publish --source /shop --type batched --id $id --time ${time} --wait; done`,
      );
      await bash(`DATABASE_URL='${shop.appUrl}' python -c '${LOAD_BATCH}'`);
      expect((await shop.owner.query("table sales")).rows).toEqual([{ id: "c" }, { id: "a" }]);
    });

    test("the README commits an order and its event together", async () => {
      const program = (url: string): Promise<string> =>
        bash(`DATABASE_URL='${url}' python outbox_psycopg.py`);
      const orders = async (): Promise<unknown[]> => (await shop.owner.query("table orders")).rows;

      await expect(program(shop.otherUrl)).rejects.toThrow("permission denied for schema weir");
      expect(await orders()).toEqual([]);

      const [, eventId] = /^events\/%2Fshop:(\S+)\n$/.exec(await program(shop.appUrl))!;
      expect(await orders()).toEqual([{ id: 21, total: 120 }]);
      await expect.poll(() => search(`subject = "order-21" data.total = 120`)).toContain(eventId);
    });
  });
});
