import type * as TypeOrm from "typeorm";

import { giveUp, type Service, type Setting, type Untyped } from "./service.ts";

class Cart {
  declare id: number;
  declare name: string;
  declare state: string;
  declare total: number;
  declare version: number;
  declare lines: Promise<Line[]>;
}

class Line {
  declare id: number;
  declare price: number;
  declare cart: Cart;
}

type Job = () => Promise<unknown>;
type Hook = "beforeTransactionCommit" | "afterTransactionCommit" | "afterTransactionRollback";

export async function connectTypeOrm({
  require,
  url,
  note,
}: Setting): Promise<Service<TypeOrm.EntityManager>> {
  const { DataSource, EntitySchema } = require("typeorm") as typeof TypeOrm;
  const id = { type: "int", primary: true, generated: true } as const;
  const entities = [
    new EntitySchema<Cart>({
      name: "Cart",
      target: Cart,
      tableName: "carts",
      columns: {
        id,
        name: { type: "text" },
        state: { type: "text", default: "new" },
        total: { type: "int", default: 0 },
        version: { type: "int", version: true },
      },
      relations: { lines: { type: "one-to-many", target: "Line", inverseSide: "cart", lazy: true } },
    }),
    new EntitySchema<Line>({
      name: "Line",
      target: Line,
      tableName: "lines",
      columns: { id, price: { type: "int" } },
      relations: { cart: { type: "many-to-one", target: "Cart", cascade: true } },
    }),
  ];
  const options = {
    type: "postgres",
    driver: require("pg"),
    url,
    connectTimeoutMS: 10_000,
    entities,
  } as const;
  const db = await new DataSource(options).initialize();

  /** The jobs that service code has left for a hook, by the transaction's query runner or entity manager. */
  const jobs = new WeakMap<object, [Hook, Job][]>();
  const later = (key: object, hook: Hook, job: Job): void =>
    void jobs.set(key, [...(jobs.get(key) ?? []), [hook, job]]);
  const subscriber: Record<string, (event: Untyped) => unknown> = {};
  for (const hook of [
    "Insert",
    "Update",
    "Remove",
    "TransactionStart",
    "TransactionCommit",
    "TransactionRollback",
  ])
    for (const name of [`before${hook}`, `after${hook}`])
      subscriber[name] = async ({ entity, queryRunner, manager }) => {
        await note(name, [entity?.name, queryRunner.isTransactionActive, queryRunner.data]);
        for (const [when, job] of [queryRunner, manager].flatMap((key) => jobs.get(key) ?? []))
          if (when === name) await note("job", await job());
      };
  subscriber["afterLoad"] = (entity) => note("afterLoad", entity.id);
  subscriber["beforeQuery"] = ({ query }) =>
    /carts|lines|SAVEPOINT|^COMMIT|^ROLLBACK/.test(query) && note("query", query);
  db.subscribers.push(subscriber);

  const add = (tx: TypeOrm.EntityManager, name: string): Promise<Cart> => tx.save(tx.create(Cart, { name }));
  const audit = (tx: TypeOrm.EntityManager, text: string): Promise<unknown> =>
    tx.query("insert into work (id) values ($1) returning id", [text]);
  return {
    client: db,
    transact: (run) => db.transaction(run),
    runners: [(tx, text) => tx.query(text), (tx, text) => tx.queryRunner!.query(text)],
    close: () => db.destroy(),
    patterns: {
      async "values that the database sets, cascades and listeners"(tx) {
        const cart = tx.create(Cart, { name: "a" });
        const line = tx.create(Line, { price: 10 });
        line.cart = cart;
        await note("same entity", (await tx.save(line, { data: { user: "Ada" } })) === line);
        await note("saved", [cart.id, cart.state, cart.total, cart.version]);
        const loaded = await tx.findOneOrFail(Cart, {
          where: { id: 1 },
          lock: { mode: "pessimistic_write" },
        });
        loaded.name = "b";
        await note("changed", await tx.getRepository(Cart).save(loaded));
        await tx.remove(line);
      },
      async "lazy relations"(tx) {
        await tx.insert(Line, { price: 10, cart: await add(tx, "a") });
        await note("lazy", (await (await tx.findOneByOrFail(Cart, { id: 1 })).lines).length);
        await note(
          "related",
          (await tx.createQueryBuilder().relation(Cart, "lines").of(1).loadMany()).length,
        );
      },
      async "hooks that are keyed by the query runner"(tx) {
        await add(tx, "a");
        for (const hook of ["afterTransactionCommit", "afterTransactionRollback"] as const)
          later(tx.queryRunner!, hook, async () => hook);
      },
      async "hooks that are keyed by the entity manager, and query through it"(tx) {
        await add(tx, "a");
        for (const hook of [
          "beforeTransactionCommit",
          "afterTransactionCommit",
          "afterTransactionRollback",
        ] as const)
          later(tx.getRepository(Cart).manager, hook, () => audit(tx, hook).then(() => tx.count(Cart)));
      },
      async "nested transactions"(tx) {
        await note(
          "same manager",
          await tx.transaction(async (nested) => (await add(nested, "a"), nested === tx)),
        );
        await note("sql error", await tx.transaction((nested) => add(nested, "a")).catch(({ code }) => code));
        await note("thrown", await tx.transaction((nested) => add(nested, "b").then(giveUp)).catch(String));
      },
      async "savepoints of the query runner"(tx) {
        const runner = tx.queryRunner!;
        for (const end of ["commitTransaction", "rollbackTransaction"] as const) {
          await runner.startTransaction();
          await add(runner.manager, end);
          await runner[end]();
        }
      },
      async "custom repositories and query builders"(tx) {
        const carts = db.getRepository(Cart).extend({
          isIn(manager: object): boolean {
            return this.manager === manager;
          },
        });
        await note("same manager", tx.withRepository(carts).isIn(tx));
        await note(
          "ids",
          (await tx.createQueryBuilder().insert().into(Cart).values({ name: "a" }).execute()).identifiers,
        );
        const query = tx.createQueryBuilder(Cart, "cart");
        query.where(`cart.id in ${query.subQuery().select("id").from(Cart, "inner").getQuery()}`);
        await note("found", [await query.take(1).getManyAndCount(), query.connection === db]);
      },
      async identity(tx) {
        const runner = tx.queryRunner!;
        runner.data["user"] = "Ada";
        await note("same", [
          runner === tx.queryRunner,
          runner.manager === tx,
          tx.getRepository(Cart) === tx.getRepository(Cart),
          (await runner.connect()) === (await runner.connect()),
        ]);
      },
      async "a deferred constraint that fails the commit"(tx) {
        await note("inserted", await tx.query(`insert into lines (price, "cartId") values (10, 9)`));
      },
    },
  };
}
