import { Code } from "@connectrpc/connect";

import { createWeirTailClient, type TailGap } from "#sdk/tail.ts";
import { API_URL } from "../api/environment.ts";
import { acceptedToken, expireSession } from "../auth/session.ts";
import { plural } from "../lib/format.ts";
import { type Row, rowMaker } from "./rows.ts";

/** The newest rows of a live tail, and the state of its connection. */
export interface TailState {
  /** Newest first, at most MAX_TAIL_ROWS. */
  readonly rows: readonly Row[];
  readonly received: number;
  readonly status: "connecting" | "live" | "reconnecting" | "failed";
  /** Accepted events are waiting to be stored. */
  readonly isBehind?: boolean;
  readonly error?: unknown;
}

/** How many rows a tail keeps. */
export const MAX_TAIL_ROWS = 2000;

/** The state before the stream opens. */
export const CONNECTING: TailState = { rows: [], received: 0, status: "connecting" };

const INITIAL_EVENTS = 50;
const UPDATE_INTERVAL_MS = 250;

interface TailOptions {
  readonly filter: string;
  /** The payload paths to keep. */
  readonly paths: readonly string[];
  readonly signal: AbortSignal;
  /** Called a few times a second at most, however fast events arrive. */
  readonly onUpdate: (state: TailState) => void;
}

/** Follows matching events until the signal aborts or the tail fails. Never rejects. */
export async function followEvents({ filter, paths, signal, onUpdate }: TailOptions): Promise<void> {
  const rows: Row[] = [];
  let { received, status, isBehind = false, error } = CONNECTING;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let token = "";

  const changed = (): void => {
    timer ??= setTimeout(() => {
      timer = undefined;
      if (!signal.aborted)
        onUpdate({ rows: rows.slice(-MAX_TAIL_ROWS).reverse(), received, status, isBehind, error });
    }, UPDATE_INTERVAL_MS);
  };
  const add = (row: Row): void => {
    if (rows.push(row) >= 2 * MAX_TAIL_ROWS) rows.splice(0, MAX_TAIL_ROWS);
    changed();
  };
  let notes = 0;
  const addNote = (note: string): void => add({ key: `note:${(notes += 1)}`, timeMs: Date.now(), note });

  const client = createWeirTailClient({
    baseUrl: API_URL,
    token: async () => (token = await acceptedToken()),
  });
  const tail = client.tail({
    filter,
    signal,
    last: INITIAL_EVENTS,
    withData: paths.length > 0,
    withPreview: true,
    heartbeatMs: 5000,
    onGap: (gap) => addNote(describeGap(gap)),
    onOpen() {
      if (status === "reconnecting" && rows.length > 0)
        addNote("Reconnected. The tail resumed where it stopped.");
      [status, error] = ["live", undefined];
      changed();
    },
    onStoringBehind(value) {
      isBehind = value;
      changed();
    },
    onLost({ code, message }) {
      if (code === Code.Unauthenticated) expireSession(token, message);
      [status, error] = ["reconnecting", message];
      changed();
    },
  });
  const toRow = rowMaker(paths);
  try {
    for await (const event of tail) {
      received += 1;
      add(toRow(event));
    }
  } catch (failure) {
    [status, error] = ["failed", failure];
    changed();
  }
}

function describeGap({ reason, missed }: TailGap): string {
  // A tenant is not told the number.
  const skipped = Number(missed) > 0 ? plural(missed, "record") : "some events";
  if (reason === "LAG") return `Skipped ${skipped} to catch up. Search to see them.`;
  if (reason === "RESET") return "Events that a reset had skipped have been stored. Search to see them.";
  return "Events may be missing here, because retention removed them, or the event log was restored or failed over.";
}
