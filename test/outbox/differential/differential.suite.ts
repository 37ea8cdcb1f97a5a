import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { createInbox, type Inbox } from "../../../sdk/outbox.ts";
import { type Application, createApplication } from "../../support/outbox/application.ts";
import { runInbox } from "../../support/outbox/run-inbox.ts";
import { connectDrizzle } from "./drizzle.ts";
import { connectKysely } from "./kysely.ts";
import { connectPg } from "./pg.ts";
import { connectPlainPostgresJs } from "./postgres-js.ts";
import { connectPrisma } from "./prisma.ts";
import { type Service, type Setting, TABLES, type Untyped } from "./service.ts";
import { connectTypeOrm } from "./typeorm.ts";

// Runs the same service code in a library's own transaction and in the inbox, and compares what it has read, which hooks ran in
// which order, what other sessions could see meanwhile, and the rows at the end. The known differences have tests of their own
// below, and rows in "How a handler differs from your own transaction" in docs/reference/inbox.md.

const SERVICES: Record<string, (setting: Setting) => Service | Promise<Service>> = {
  pg: connectPg,
  "postgres.js": connectPlainPostgresJs,
  "Drizzle on pg": (setting) => connectDrizzle(setting, "node-postgres"),
  "Drizzle on postgres.js": (setting) => connectDrizzle(setting, "postgres-js"),
  "Kysely on pg": connectKysely,
  Prisma: connectPrisma,
  TypeORM: connectTypeOrm,
};

export const SERVICE_NAMES: readonly string[] = Object.keys(SERVICES);

const ROWS = `select (select json_agg(carts order by id) from carts) as carts, (select json_agg(lines order by id) from lines) as lines,
  (select json_agg(id order by id) from work) as work`;
const CLEAR = `delete from lines; delete from carts; delete from work; delete from weir.outbox;
  select setval('carts_id_seq', 1, false), setval('lines_id_seq', 1, false)`;
const INSERT = "insert into work (id) values ('a')";
const QUIET = { logger: { warn() {}, error() {} } };

type Code = (tx: Untyped) => PromiseLike<unknown>;

/** Drizzle wraps the error of its own COMMIT, which no service code can catch. */
const describeError = (error: Error): string =>
  String(error.message.startsWith("Failed query: commit") ? error.cause : error);

function expectedErrorOf(title: string, ending: string): RegExp {
  if (title === "rollback()") return /Rollback/;
  if (ending === "throws") return /the end/;
  return title.includes("fails the commit") ? /foreign ?key/i : /^undefined$/;
}

/** Declares the tests for libraries that are installed in `folder`. */
export function testDifferences(names: readonly string[], folder: string = import.meta.dirname): void {
  let shop: Application;
  let notes: unknown[] = [];
  beforeAll(async () => {
    shop = await createApplication();
    await shop.owner.query(TABLES);
  });
  afterAll(() => shop[Symbol.asyncDispose]());

  const rows = async (): Promise<Record<string, unknown>> => (await shop.owner.query(ROWS)).rows[0];
  const log: Setting["log"] = (label, value) => void notes.push({ label, value: structuredClone(value) });
  const note: Setting["note"] = async (label, value) => {
    const noted = { label, value: structuredClone(value), visible: {} };
    notes.push(noted);
    noted.visible = await rows();
  };

  async function observe(transact: () => PromiseLike<unknown>) {
    await shop.owner.query(CLEAR);
    notes = [];
    const error = await transact().then(() => undefined, describeError);
    return { notes, error, rows: await rows() };
  }

  describe.each(names)("%s", (name) => {
    let service: Service;
    /** An inbox on the library's client, and one on a transaction function. */
    let inboxes: Inbox[];
    beforeAll(async () => {
      const require = createRequire(join(folder, "index.js"));
      service = await SERVICES[name]!({ require, url: shop.ownerUrl, note, log });
      const databases = [service.client, service.transact.bind(service)].filter(
        (database) => database !== undefined,
      );
      inboxes = databases.map((database) => createInbox(database as never, { name: "billing" }));
    });
    afterAll(() => service.close());

    it.each(["returns", "throws"])("service code that %s does the same in the inbox", async (ending) => {
      for (const [title, pattern] of Object.entries(service.patterns)) {
        async function code(tx: unknown): Promise<void> {
          await pattern(tx);
          if (ending === "throws") throw new Error("the end");
        }
        const own = await observe(() => service.transact(code));
        // Service code that fails by mistake would fail in the same way on both sides.
        expect.soft(String(own.error), title).toMatch(expectedErrorOf(title, ending));
        expect.soft(own.notes, title).not.toEqual([]);
        for (const inbox of inboxes) {
          const handled = await observe(() => runInbox(inbox, code, QUIET));
          // After a failed commit, the inbox checks the server, which may take a transaction that the hooks see.
          if (title.includes("fails the commit") && ending === "returns")
            handled.notes.splice(own.notes.length);
          expect.soft(handled, title).toEqual(own);
        }
      }
    });

    /** Runs statements in each inbox and in each form, and expects the same outcome from all. */
    async function expectOutcome(
      code: (run: (text: string) => Promise<unknown>) => Promise<unknown>,
      outcome: object,
    ) {
      for (const inbox of inboxes)
        for (const runner of service.runners) {
          const handle: Code = (tx) => code(async (text) => await runner(tx, text));
          expect.soft(await observe(() => runInbox(inbox, handle, QUIET))).toMatchObject(outcome);
        }
    }

    it("after the handler's own ROLLBACK, a write fails", () =>
      expectOutcome((run) => run("ROLLBACK;").then(() => run(INSERT)), {
        error: expect.stringContaining("The handler rolled back"),
        rows: { work: null },
      }));

    it("a ROLLBACK is noticed whatever its text is, and whatever came before it", () =>
      expectOutcome(
        async (run) => {
          for (const text of ["select 1 as commit", "/* give up */ rollback", INSERT]) await run(text);
        },
        { error: expect.stringContaining("The handler rolled back"), rows: { work: null } },
      ));

    it("after the handler's own ROLLBACK, the attempt fails with the error that the handler throws", () =>
      expectOutcome((run) => run("rollback").then(() => Promise.reject(new Error("no stock"))), {
        error: "Error: no stock",
      }));

    it("after the handler's own COMMIT, a ROLLBACK does not stop its writes", () =>
      expectOutcome(
        async (run) => {
          for (const text of ["commit", "rollback", INSERT]) await run(text);
        },
        { error: undefined, rows: { work: ["a"] } },
      ));

    it("a transaction function and its handler have the same tx only with TypeORM", async () => {
      let [given, received]: unknown[] = [];
      const transact = (run: (tx: unknown) => Promise<void>) => service.transact((tx) => run((given = tx)));
      await runInbox(createInbox(transact, { name: "billing" }), (tx) => void (received = tx), QUIET);
      expect(received === given).toBe(name === "TypeORM");
    });

    it("the handler cannot set the isolation level", () =>
      expectOutcome((run) => run("set transaction isolation level serializable"), {
        error: expect.stringMatching(/isolation level/i),
      }));

    it("a caught SQL error fails the attempt", () =>
      expectOutcome((run) => run(INSERT).then(() => run(INSERT).catch(() => {})), {
        error: expect.stringContaining("catch an SQL error only around a savepoint"),
        rows: { work: null },
      }));
  });
}
