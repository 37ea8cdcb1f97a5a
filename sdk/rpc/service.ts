import type { DescService } from "@bufbuild/protobuf";
import { type Client, createClient, type Transport } from "@connectrpc/connect";
import { checkKeys } from "../checks.ts";
import { log, type LoggerOptions } from "../logger.ts";

/** The keys of Connect's `CallOptions`. */
export const CALL_KEYS: readonly string[] = [
  "signal",
  "timeoutMs",
  "headers",
  "onHeader",
  "onTrailer",
  "contextValues",
];

/**
 * Like Connect's `createClient`, but each method refuses an unknown call option, which never reaches the transport,
 * and an update reports the settings that it has cleared.
 */
export function createService<Service extends DescService>(
  service: Service,
  transport: Transport,
  options: LoggerOptions,
): Client<Service> {
  const client = createClient(service, transport) as Record<string, (...args: unknown[]) => unknown>;
  for (const { localName, methodKind } of service.methods) {
    const call = client[localName]!;
    client[localName] = (request, callOptions) => {
      try {
        checkKeys(callOptions ?? {}, CALL_KEYS);
      } catch (error) {
        if (methodKind !== "unary") throw error;
        return Promise.reject(error as Error);
      }
      const result = call(request, callOptions);
      if (!localName.startsWith("update") || (request as { validateOnly?: boolean })?.validateOnly)
        return result;
      return (result as Promise<{ clearedFields?: string[] }>).then((response) => {
        const cleared = response.clearedFields?.join(", ");
        if (cleared)
          log(
            options,
            "warn",
            `${localName} cleared what its mask selects and the request left out: ${cleared}.`,
          );
        return response;
      });
    };
  }
  return client as Client<Service>;
}
