import { type LogPosition } from "#core/event.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";

/** The topics, partitions and offsets of positions, as three array parameters. */
export function encodePositions(positions: readonly LogPosition[]): Buffer[] {
  const list = <K extends keyof LogPosition>(key: K) => positions.map((position) => position[key]);
  return [
    encodeArray("text", list("topic")),
    encodeArray("int4", list("partition")),
    encodeArray("int8", list("offset")),
  ];
}

/** A topic with the log start offset of each partition. */
export interface LogStarts {
  readonly topic: string;
  readonly starts: ReadonlyMap<number, { readonly start: bigint }>;
}
