import { type DescMethod, getOption, type Message } from "@bufbuild/protobuf";
import { isReflectMessage, reflect, type ReflectMessage } from "@bufbuild/protobuf/reflect";
import { MethodOptions_IdempotencyLevel as Idempotency } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { scope } from "#gen/weir/v1/options_pb.ts";
import { toConnectError } from "./errors.ts";

/** Health checks and reflection have no scope. Publishers and consumers must keep working with an older server. */
const TOLERANT_SCOPES = ["", "events.read", "events.write", "deliveries.pull"];

/** Whether a method changes something, so that an ignored field could make it do what its caller ruled out. */
export function rejectsUnknownFields(method: DescMethod): boolean {
  return (
    method.idempotency !== Idempotency.NO_SIDE_EFFECTS && !TOLERANT_SCOPES.includes(getOption(method, scope))
  );
}

/**
 * Throws INVALID_ARGUMENT if the request has a binary field that this server does not know, at any depth. An update's
 * resource may have some, because it may have been read from a newer server.
 */
export function checkKnownFields(method: DescMethod, request: Message): void {
  const check = (message: ReflectMessage): void => {
    const [unknown] = message.getUnknown() ?? [];
    if (unknown !== undefined)
      throw toConnectError({
        code: Code.InvalidArgument,
        reason: "INVALID_REQUEST",
        message: `${method.name} was not run, because this server does not know field ${unknown.no} of ${message.desc.typeName}. Upgrade the server, or leave that field out.`,
      });
    if ("updateMask" in method.input.field) return;
    for (const field of message.fields.filter((each) => each.message && message.isSet(each))) {
      const value = message.get(field) as ReflectMessage | { values(): Iterable<ReflectMessage> };
      for (const each of isReflectMessage(value) ? [value] : value.values()) check(each);
    }
  };
  check(reflect(method.input, request));
}
