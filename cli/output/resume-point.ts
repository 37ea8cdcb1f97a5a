import { type Output } from "./output.ts";

/** Roughly how much a pipe or socket and its reader can buffer without having processed it. */
const PIPE_BYTES = 1024 * 1024;

/** Tracks the position from which a later run can resume without missing any output. */
export interface ResumePoint<Position> {
  /** Everything written before this position has reached the reader. */
  readonly position: Position;
  /** A warning that lines will be repeated, or "" if none will be. */
  readonly note: string;
  /** Records a new position, and the text that was written to reach it. */
  advance(next: Position, text?: string): void;
}

/** Creates a resume point offset `start`. */
export function createResumePoint<Position>(
  { isPipe }: Pick<Output, "isPipe">,
  start: Position,
): ResumePoint<Position> {
  const maxBuffered = isPipe ? PIPE_BYTES : 0;
  let [position, written] = [start, 0];
  /** Positions after the safe one, each with the number of bytes written before it. */
  const later: { readonly position: Position; readonly offset: number }[] = [];
  return {
    get position() {
      return position;
    },
    get note() {
      return later.length === 0
        ? ""
        : "The last lines will be repeated, because data left in a pipe is lost when its reader exits.\n";
    },
    advance(next, text = "") {
      written += Buffer.byteLength(text);
      later.push({ position: next, offset: written });
      const arrived = Math.max(0, written - maxBuffered);
      for (; later[0] !== undefined && later[0].offset <= arrived; later.shift()) ({ position } = later[0]);
    },
  };
}
