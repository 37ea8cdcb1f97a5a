import { checkKeys } from "../check-keys.ts";
import { toParsedEvent } from "../cloudevents/plain-event.ts";
import type { PlainTail } from "../lazy.ts";
import type { ClientOptions } from "../rpc/transport.ts";
import type { SchemaOptions } from "../schemas/schema.ts";
import { createWeirTailClient, type TailOptions } from "../tail.ts";
import { TAIL_KEYS } from "./follow.ts";

/** Implements `tail` of the main client, which loads this file on first use. */
export function createPlainTail<Data>(
  client: ClientOptions & SchemaOptions,
  options: TailOptions,
): PlainTail<Data> {
  checkKeys(
    options,
    TAIL_KEYS.filter((key) => key !== "withPreview"),
  );
  const tail = createWeirTailClient(client).tail(options);
  const schemaOptions = options.withData ? client : undefined;
  return {
    get cursor() {
      return tail.cursor;
    },
    [Symbol.asyncIterator]() {
      const iterator = tail[Symbol.asyncIterator]();
      return {
        async next() {
          const next = await iterator.next();
          return next.done === true ? next : { value: toParsedEvent<Data>(next.value, schemaOptions) };
        },
        async return() {
          await iterator.return?.();
          return { done: true, value: undefined };
        },
      };
    },
  };
}
