import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";

import { type ElementType, type ElementValue, encodeArray } from "../db/encoding/binary-format.ts";

/** A table of dead-letter identities. Its parameters, $1 to $4, come from {@link namesAsArrays}. */
export const NAMED = `unnest($1::text[], $2::text[], $3::int[], $4::bigint[]) as named (g, t, p, o)`;

/** Encodes the groups, topics, partitions and offsets of dead letters as four array parameters. */
export function namesAsArrays(names: readonly DeadLetterIdentity[]): Buffer[] {
  const list = <T extends ElementType>(
    type: T,
    valueOf: (name: DeadLetterIdentity) => ElementValue<T>,
  ): Buffer => encodeArray(type, names.map(valueOf));
  return [
    list("text", ({ group }) => group),
    list("text", ({ topic }) => topic),
    list("int4", ({ partition }) => partition),
    list("int8", ({ offset }) => offset),
  ];
}
