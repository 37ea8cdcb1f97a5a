import { type Output } from "./output.ts";

/** So much a pipe or a socket holds on the way to its reader, and the reader itself before it has dealt with it, about. */
const PIPE_BYTES = 1024 * 1024;

/** Where a command that writes to an output can go on another time, so that nothing is left out. */
export interface ResumePoint<Position> {
  /** All that was written before it has arrived. */
  readonly position: Position;
  /** What to say with it: that lines come again, or nothing. */
  readonly note: string;
  /** Takes down a place that was reached by writing this text, or without any. */
  advance(next: Position, text?: string): void;
}

export function createResumePoint<Position>(
  { isPipe }: Pick<Output, "isPipe">,
  start: Position,
): ResumePoint<Position> {
  const maxBuffered = isPipe ? PIPE_BYTES : 0;
  let [place, written] = [start, 0];
  /** The places since, each with how much was written before it. */
  const later: { readonly place: Position; readonly at: number }[] = [];
  return {
    get position() {
      return place;
    },
    get note() {
      return later.length === 0
        ? ""
        : "The last lines come again then: what is in a pipe is lost where its reader ends.\n";
    },
    advance(next, text = "") {
      written += Buffer.byteLength(text);
      later.push({ place: next, at: written });
      const arrived = Math.max(0, written - maxBuffered);
      for (; later[0] !== undefined && later[0].at <= arrived; later.shift()) ({ place } = later[0]);
    },
  };
}
