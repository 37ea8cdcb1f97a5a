import type { DescService } from "@bufbuild/protobuf";
import { type Client, createClient, type Transport } from "@connectrpc/connect";
import type { LoggerOptions } from "../logger.ts";
import { reportUnknownKeys } from "./unknown-keys.ts";

/** The keys of Connect's `CallOptions`. */
export const CALL_KEYS: readonly string[] = [
  "signal",
  "timeoutMs",
  "headers",
  "onHeader",
  "onTrailer",
  "contextValues",
];

/** Like Connect's `createClient`, but each method reports an unknown call option, which never reaches the transport. */
export function createService<Service extends DescService>(
  service: Service,
  transport: Transport,
  options: LoggerOptions,
): Client<Service> {
  const client = createClient(service, transport) as Record<string, (...args: unknown[]) => unknown>;
  for (const { localName, input } of service.methods) {
    const call = client[localName]!;
    client[localName] = (request, callOptions) => {
      try {
        const parent = { schema: input, value: request, path: "request" };
        reportUnknownKeys(localName, callOptions, CALL_KEYS, options, { parent });
      } catch (error) {
        // Only unary methods are refused.
        return Promise.reject(error as Error);
      }
      return call(request, callOptions);
    };
  }
  return client as Client<Service>;
}
