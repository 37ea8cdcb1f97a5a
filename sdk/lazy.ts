import type { PlainEvent } from "./cloudevents/plain-event.ts";
import type { Event as EventMessage } from "./gen/weir/v1/event_pb.ts";
import type { Tail } from "./tail/follow.ts";

// Stand-ins for the parts of the client that are loaded on first use, so that a page downloads only what it calls.

/** Like `Tail`, but it yields plain objects. */
export interface PlainTail<Data = unknown, Event = PlainEvent<Data>>
  extends AsyncIterable<Event>, Pick<Tail, "cursor"> {}

type UnaryMethod = (...args: never[]) => Promise<unknown>;

/** Calls `load` once. If it fails, as a download can, the next call tries again. */
export function loadOnce<T>(load: () => Promise<T>): () => Promise<T> {
  let loading: Promise<T> | undefined;
  return () =>
    (loading ??= load().catch((error: unknown) => {
      loading = undefined;
      throw error;
    }));
}

/** Forwards every method to a service client with only unary methods. */
export function lazyService<Service extends Record<string, UnaryMethod>>(
  load: () => Promise<Service>,
): Service {
  return new Proxy({} as Service, {
    get(target, name) {
      // The language looks these up on any object, for `await` and JSON.stringify.
      if (typeof name !== "string" || name in target || name === "then" || name === "toJSON")
        return Reflect.get(target, name) as unknown;
      return async (...args: never[]) => {
        const method = (await load())[name];
        if (method === undefined) throw new TypeError(`The service has no method ${name}`);
        return await method(...args);
      };
    },
  });
}

/** Opens the tail when the first loop starts. Until then, its cursor is `startCursor`. */
export function lazyTail<Data>(
  open: () => Promise<Tail>,
  toPlain: (event: EventMessage) => PlainEvent<Data>,
  startCursor: string | undefined,
): PlainTail<Data> {
  let tail: Tail | undefined;
  const load = loadOnce(async () => (tail = await open()));
  const convert = (next: IteratorResult<EventMessage>): IteratorResult<PlainEvent<Data>> =>
    next.done === true ? next : { value: toPlain(next.value) };
  return {
    get cursor() {
      return tail === undefined ? startCursor : tail.cursor;
    },
    // Not a generator, whose `return` would wait for a pending `next`.
    [Symbol.asyncIterator]() {
      const iterator = loadOnce(async () => (await load())[Symbol.asyncIterator]());
      return {
        next: async () => convert(await (await iterator()).next()),
        return: async () => convert(await (await iterator()).return!()),
      };
    },
  };
}
