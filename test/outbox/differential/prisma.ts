import { within } from "../../../sdk/waits.ts";
import { generatePrismaClient } from "../../support/outbox/prisma-client.ts";
import { giveUp, pgOptions, type Service, type Setting, template, type Untyped } from "./service.ts";

class Draft {
  readonly data = { source: "draft", id: "d" };
}

export function connectPrisma({ require, url, note }: Setting): Service {
  const adapter = new (require("@prisma/adapter-pg").PrismaPg)(pgOptions(url));
  const base: Untyped = new (generatePrismaClient(require))({ adapter });
  const draft = new Draft();
  const prisma = base.$extends({
    query: {
      work: {
        async $allOperations({ operation, args, query }: Untyped) {
          await note(`before ${operation}`, args);
          const result = await query(args);
          await note(`after ${operation}`);
          return result;
        },
      },
    },
    result: { work: { label: { needs: { id: true }, compute: ({ id }: { id: string }) => `Work ${id}` } } },
    model: {
      work: {
        draft: () => draft,
        async add(this: Untyped, id: string) {
          return await this.create({ data: { source: "model", id } });
        },
      },
    },
    client: {
      async $count(this: Untyped) {
        return await this.work.count();
      },
    },
  });
  const add = (tx: Untyped, id: string): Promise<Untyped> =>
    tx.work.create({ data: { source: "/shop", id } });
  return {
    client: prisma,
    transact: (run) => prisma.$transaction(run),
    runners: [(tx, text) => tx.$executeRawUnsafe(text), (tx, text) => tx.$executeRaw(template(text))],
    // Prisma 6 can keep the connection of a failed transaction, and then waits for it here.
    close: () => within(2_000, base.$disconnect()),
    patterns: {
      async extensions(tx) {
        await note("computed", (await add(tx, "a")).label);
        await note("model", (await tx.work.add("b")).id);
        await note("client", await tx.$count());
        await note("same", [tx.work.draft() === draft, tx.work === tx.work]);
      },
      async "values that the database sets"(tx) {
        await note("cart", await tx.$queryRaw`insert into carts (name) values (${"a"}) returning *`);
        await note("count", await tx.$executeRaw`insert into lines (price, "cartId") values (10, 1)`);
        await note("total", await tx.$queryRaw`select total from carts`);
      },
      async "a query runs only once, however often it is awaited"(tx) {
        const adding = add(tx, "a");
        await note("built");
        await note("same row", (await adding) === (await adding));
      },
      async "a missing record, which is no SQL error"(tx) {
        await note("code", await tx.work.findFirstOrThrow().catch(({ code }: Untyped) => code));
        await add(tx, "a");
      },
      async "a savepoint around an SQL error"(tx) {
        await add(tx, "a");
        await tx.$executeRaw`savepoint s`;
        await note("code", await add(tx, "a").catch(({ code }) => code));
        await tx.$executeRaw`rollback to savepoint s`;
        await add(tx, "b");
      },
      async "nested transactions, where Prisma has them"(tx) {
        await note("has them", typeof tx.$transaction);
        if (tx.$transaction === undefined) return;
        await note("result", (await tx.$transaction((nested: Untyped) => add(nested, "a"))).id);
        await note(
          "thrown",
          await tx.$transaction((nested: Untyped) => add(nested, "b").then(giveUp)).catch(String),
        );
        await note("batch", (await tx.$transaction([add(tx, "c")])).length);
      },
      async "a deferred constraint that fails the commit"(tx) {
        await note("inserted", await tx.$executeRaw`insert into lines (price, "cartId") values (10, 9)`);
      },
    },
  };
}
