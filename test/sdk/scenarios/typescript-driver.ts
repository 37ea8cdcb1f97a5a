import { createInterface } from "node:readline";
import type pg from "pg";

import { createWeirClient, type PlainEvent } from "../../../sdk/index.ts";
import { connectLibrary, type LibraryName } from "../../support/outbox/inbox-libraries.ts";
import { type Line, type Request, type Start } from "./driver.ts";
import { createHandlers, type Handler, type Item, type One } from "./handlers.ts";
import { type Database, Work } from "./work.ts";

// The driver of the TypeScript SDK. driver.ts describes its input and output.
// Its arguments are the database library, and the folder in which that is installed.
const [libraryName = "pg", folder] = process.argv.slice(2);

/** What the SDK passes to a handler. Some of it is there only in a batch, or only with the inbox. */
type Delivery = Item["delivery"] & Partial<Database> & { readonly attempt: number };

const consumers = new Map<
  string,
  { readonly work: Work; listen(): Promise<unknown>; stop(): Promise<unknown>; close(): Promise<unknown> }
>();
const print = (line: Line): void => void process.stdout.write(`${JSON.stringify(line)}\n`);

async function start(subscription: string, consumer: Start): Promise<void> {
  const { baseUrl, token, databaseUrl, inbox = false, poolSize = 10, namesPool, neighbours } = consumer;
  const weir = createWeirClient({ baseUrl, token });
  // A handler that marks events itself uses pg.
  const library = await connectLibrary(inbox ? (libraryName as LibraryName) : "pg", databaseUrl, {
    max: poolSize,
    folder,
    namesPool,
  });
  const work = new Work(consumer, library, (entry) => print({ ...entry, subscription }));
  const stopping = new AbortController();
  const shared = {
    ...consumer.options,
    signal: stopping.signal,
    onError(error: unknown, { signal }: { signal: AbortSignal }) {
      // Reading the signal here must not count as the handler's reading it.
      work.write({ kind: "error", text: `${String(error)} (aborted: ${signal.aborted})` });
    },
  };

  function noteCall(events: PlainEvent[], deliveries: Delivery[], tx: Database["tx"] | undefined): Item[] {
    work.write({ kind: "call", events: events.map(({ id }, at) => [id, deliveries[at]!.attempt]) });
    return events.map((event, at) => {
      const delivery = deliveries[at]!;
      return { event, delivery, database: tx && { tx, record: delivery.record! } };
    });
  }
  const adapt = (handle: One) => (event: PlainEvent, delivery: Delivery) =>
    handle(noteCall([event], [delivery], delivery.tx)[0]!);

  function consume(handler: Handler): Promise<void> {
    const options = { ...shared, ...(inbox && { inbox: library.createInbox(subscription) }) };
    if ("batch" in handler) {
      const handle = (events: PlainEvent[], deliveries: Delivery[], call?: Pick<Database, "tx">): unknown =>
        handler.batch(noteCall(events, deliveries, call?.tx));
      return weir.consumeBatch(subscription, handle, { maxWaitMs: 0, ...options });
    }
    if ("one" in handler) return weir.consume(subscription, adapt(handler.one), options);
    const byType = Object.entries(handler.byType).map(([type, each]) => [type, adapt(each)] as const);
    return weir.consume(subscription, Object.fromEntries(byType), options);
  }

  const handler = createHandlers(work, subscription)[consumer.handler];
  const ended = Promise.all([
    ...Array.from({ length: consumer.consumers ?? 1 }, () => consume(handler)),
    ...neighbours.map((id) =>
      weir.consume(id, () => work.hang(), { inbox: library.createInbox(id), signal: stopping.signal }),
    ),
  ]);
  let listener: pg.PoolClient | undefined;
  const listen = async (): Promise<unknown> =>
    (listener = await library.pool!.connect()).query("listen changes");
  let closed: Promise<unknown> | undefined;
  const close = (): Promise<unknown> => (closed ??= (listener?.release(true), library.close()));
  const stopped = consumer.options?.stopTimeoutMs === undefined ? ended : ended.then(close);
  consumers.set(subscription, { work, listen, close, stop: () => (stopping.abort(), stopped) });
}

async function obey(request: Request): Promise<void> {
  const { command, subscription } = request;
  const consumer = consumers.get(subscription)!;
  if (command === "start") await start(subscription, request);
  else if (command === "stop") await consumer.stop();
  else if (command === "stopAndEndHangs") {
    const stopped = consumer.stop();
    consumer.work.endHangs();
    await stopped;
  } else if (command === "listen") await consumer.listen();
  else if (command === "queryElsewhere") void consumer.work.queryElsewhere(request.seconds);
  else if (command === "close") await consumer.close();
  else if (command !== "flush") consumer.work[command]();
  print({ kind: "reply", subscription });
}

createInterface(process.stdin)
  .on("line", (line) => void obey(JSON.parse(line) as Request))
  .on("close", () => process.exit());
