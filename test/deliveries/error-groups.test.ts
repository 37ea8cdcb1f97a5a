import { readFile } from "node:fs/promises";
import { PrismaPg } from "@prisma/adapter-pg";
import { drizzle } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import knex from "knex";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";

import { normalizedError } from "#postgres/deliveries/summary/error-text.ts";

import { describeError } from "../../sdk/deliveries/describe-error.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { generatePrismaClient } from "../support/outbox/prisma-client.ts";

type Row = Record<string, string>;

const COLUMNS = [
  "id",
  "source",
  ...Array.from("abcdefghij", (letter) => `a_column_with_a_long_name_${letter}`),
];
const work = pgTable("work", Object.fromEntries(COLUMNS.map((name) => [name, text()])));
/** Two rows each violate the unique key, the foreign key and the check. */
const ROWS: readonly Row[] = [
  ...["Ada", "Grace"].map((id) => ({ id })),
  ...["Ada King", "Grace Hopper"].map((source) => ({ id: "new", source })),
  ...["Ada King", "Grace Hopper"].map((id) => ({ id })),
];

let shop: Application;
beforeAll(async () => {
  shop = await createApplication();
  await shop.owner.query(`create table work (${COLUMNS.map((name) => `${name} text`).join()},
      primary key (id), foreign key (source) references work, check (length(id) < 6));
    insert into work values ('Ada'), ('Grace'); grant select, insert on work to ${shop.appRole}`);
});
afterAll(() => shop[Symbol.asyncDispose]());

/** Numbers the groups in the order of their first errors, and returns each error's group. */
async function groupsOf(errors: readonly string[]): Promise<number[]> {
  const query = `select ${normalizedError("error")} as pattern from unnest($1::text[]) as error`;
  const patterns = (await shop.owner.query(query, [errors])).rows.map(({ pattern }) => pattern);
  return patterns.map((pattern) => [...new Set(patterns)].indexOf(pattern));
}

const errorOf = (call: PromiseLike<unknown>, describe = describeError): PromiseLike<string> =>
  call.then(() => expect.unreachable(), describe);

const INSERTS = {
  Drizzle() {
    const db = drizzle(shop.appUrl);
    onTestFinished(() => db.$client.end());
    return (row: Row) => db.insert(work).values(row);
  },
  Knex() {
    const db = knex({ client: "pg", connection: shop.appUrl });
    onTestFinished(() => db.destroy());
    return (row: Row) =>
      db("work").insert({ ...Object.fromEntries(COLUMNS.map((name) => [name, null])), ...row });
  },
  Prisma() {
    const prisma = new (generatePrismaClient())({ adapter: new PrismaPg({ connectionString: shop.appUrl }) });
    onTestFinished(() => prisma.$disconnect());
    return (row: Row) => Reflect.get(prisma, "work").create({ data: { source: "Ada", ...row } });
  },
};

test.each(Object.entries(INSERTS))(
  "errors of %s start with the cause, have no parameters, and are grouped by cause",
  async (_, connect) => {
    const insert = connect();
    const errors = await Promise.all(ROWS.map((row) => errorOf(insert(row))));
    const causes = errors.map((error) =>
      /^.{0,120}?(unique|foreign key|check) constraint/i.exec(error)?.[1]?.toLowerCase(),
    );
    expect(causes).toEqual(["unique", "unique", "foreign key", "foreign key", "check", "check"]);
    expect(errors.join()).not.toMatch(/Ada|Grace/);
    expect(await groupsOf(errors)).toEqual([0, 0, 1, 1, 2, 2]);
  },
);

test("the arguments of an invalid Prisma call are left out", async () => {
  const error = await errorOf(INSERTS.Prisma()({ source: "Grace" }));
  expect(error).toMatch(/^PrismaClientValidationError: Argument `id` is missing/);
  expect(error).not.toContain("Grace");
});

test("Drizzle's errors are also grouped by cause as the SDK of 0.9 reports them", async () => {
  const insert = INSERTS.Drizzle();
  const describe = (error: unknown): string =>
    `${String(error)}; caused by ${String((error as Error).cause)}`;
  const errors = await Promise.all(ROWS.map((row) => errorOf(insert(row), describe)));
  expect(await groupsOf(errors)).toEqual([0, 0, 1, 1, 2, 2]);
});

test("a SQLSTATE keeps equal messages apart", async () => {
  const raise = (code: string) =>
    errorOf(shop.owner.query(`do $$ begin raise 'No' using errcode = '${code}'; end $$`));
  expect(await groupsOf(await Array.fromAsync(["23505", "23503", "40P01", "40001"], raise))).toEqual([
    0, 1, 2, 3,
  ]);
});

test("invalid values of one type are one group", async () => {
  const cast = (value: string) => errorOf(shop.owner.query("select $1::int", [value]));
  expect(await groupsOf(await Array.fromAsync(["fern", "old oak"], cast))).toEqual([0, 0]);
});

test("missing files are one group", async () => {
  const paths = ["uploads/fern.pdf", "uploads/old oak.png", "moss.pdf"];
  expect(await groupsOf(await Promise.all(paths.map((path) => errorOf(readFile(path)))))).toEqual([0, 0, 0]);
});

test.each([
  "AxiosError: Request failed with status code STATUS",
  "requests.exceptions.HTTPError: STATUS Client Error:  for url: https://example.com/search?q=WORD",
  "urllib.error.HTTPError: HTTP Error STATUS: ",
  "Error: Failed to fetch https://example.com/WORD: STATUS",
  "Error: POST https://example.com/WORD -> STATUS",
  "Error: Could not send mail (STATUS)",
  "Error: GET /plants/WORD responded with STATUS",
  'Error: {"url":"https://example.com?q=WORD","statusCode":STATUS}',
])("only the status separates %s", async (template) => {
  const fill = (status: string, word: string): string =>
    template.replace("STATUS", status).replace("WORD", word);
  const errors = [fill("422", "fern"), fill("422", "old%20oak"), fill("503", "fern"), fill("400", "fern")];
  expect(await groupsOf(errors)).toEqual([0, 0, 1, 2]);
});

test.each([
  ["Order 404 was not found after 500 ms", "Order 422 was not found after 503 ms", 1],
  ["No customer (12345) in zip code 90210", "No customer (67890) in zip code 10001", 1],
  ["The query failed (P2002)", "The query failed (P2003)", 2],
  ["No answer from https://pay.example.com/a", "No answer from https://mail.example.com/a", 2],
])("%j and %j make %i group(s)", async (first, second, count) => {
  expect(new Set(await groupsOf([first, second])).size).toBe(count);
});
