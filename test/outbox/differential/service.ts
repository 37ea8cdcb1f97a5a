/** A value of a library that is loaded at run time, in any of its versions. */
// oxlint-disable-next-line typescript/no-explicit-any -- The types of those versions are not installed.
export type Untyped = any;

/** Notes a value that service code or a hook has read, together with the rows that other sessions can see at that moment. */
export type Note = (label: string, value?: unknown) => Promise<void>;

/** What a library is connected with. */
export interface Setting {
  readonly require: NodeJS.Require;
  readonly url: string;
  readonly note: Note;
  /** Notes a value at once, for the hooks that cannot wait. */
  readonly log: (label: string, value?: unknown) => void;
}

/** An application that uses one library. Its tables are in {@link TABLES}. */
export interface Service<Tx = Untyped> {
  /** The library's own transaction. */
  transact(run: (tx: Tx) => Promise<void>): PromiseLike<unknown>;
  /** The client that `createInbox` takes, unless the library needs a transaction function. */
  readonly client?: object;
  /** Service code by its title, for each pattern in the library's documentation. */
  readonly patterns: Readonly<Record<string, (tx: Tx) => PromiseLike<unknown>>>;
  /** Runs SQL as text, and with the library's template if it has one. */
  readonly runners: readonly ((tx: Tx, text: string) => PromiseLike<unknown>)[];
  close(): Promise<unknown>;
}

/** The database sets a cart's id and state, and a trigger keeps its total. */
export const TABLES = `
  create table work (source text, id text primary key);
  create table carts (id serial primary key, name text unique, state text not null default 'new', total int not null default 0,
    version int not null default 1);
  create table lines (id serial primary key, price int, "cartId" int references carts deferrable initially deferred);
  create function add_price() returns trigger language plpgsql as $$ begin
    update carts set total = total + new.price where id = new."cartId"; return new;
  end $$;
  create trigger add_price after insert on lines for each row execute function add_price()`;

/** Makes the strings of a tagged template. */
export const template = (text: string): TemplateStringsArray => Object.assign([text], { raw: [text] });

export const pgOptions = (url: string): object => ({
  connectionString: url,
  connectionTimeoutMillis: 10_000,
});

/** Connects postgres.js, in version 3 or 4. */
export function connectPostgresJs({ require, url }: Setting, options = {}): Untyped {
  const loaded = require("postgres");
  return (loaded.default ?? loaded)(url, { onnotice() {}, ...options });
}

/** Fails with an error that the service code catches. */
export async function giveUp(): Promise<never> {
  throw new RangeError("given up");
}
