import { Code } from "@connectrpc/connect";

import { createWeirTailClient, type Tail, type TailGap } from "#sdk/tail.ts";
import { API_URL } from "../api/environment.ts";
import { acceptedToken, expireSession } from "../auth/session.ts";
import { plural } from "../lib/format.ts";
import { createStore, type Store } from "../lib/store.ts";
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

const INITIAL_EVENTS = 50;
const UPDATE_INTERVAL_MS = 250;

/** A tail that keeps its rows and its position while nobody follows it. */
export interface LiveTail {
  /** It changes a few times a second at most, however fast events arrive. */
  readonly state: Store<TailState>;
  /** Continues until the signal aborts or the tail fails. New rows keep the payload's values at `paths`. Never rejects. */
  follow(paths: readonly string[], signal: AbortSignal): Promise<void>;
}

/** Creates a tail that begins with the newest events that match the filter. */
export function createLiveTail(filter: string): LiveTail {
  const state = createStore<TailState>({ rows: [], received: 0, status: "connecting" });
  const rows: Row[] = [];
  let { received, status, isBehind = false, error } = state.get();
  let stream: Tail | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let token = "";

  const changed = (): void => {
    timer ??= setTimeout(() => {
      timer = undefined;
      state.set({ rows: rows.slice(-MAX_TAIL_ROWS).reverse(), received, status, isBehind, error });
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

  async function follow(paths: readonly string[], signal: AbortSignal): Promise<void> {
    [status, error, isBehind] = ["connecting", undefined, false];
    changed();
    stream = client.tail({
      filter,
      signal,
      cursor: stream?.cursor,
      last: rows.length === 0 ? INITIAL_EVENTS : undefined,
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
      for await (const event of stream) {
        received += 1;
        add(toRow(event));
      }
    } catch (failure) {
      // The cursor may be the cause, so the next try does without it.
      [status, error, stream] = ["failed", failure, undefined];
      if (rows.length > 0)
        addNote("The tail stopped here. Search to see the events until it was started again.");
      changed();
    }
  }

  return { state, follow };
}

function describeGap({ reason, missed }: TailGap): string {
  // A tenant is not told the number.
  const skipped = Number(missed) > 0 ? plural(missed, "record") : "some events";
  if (reason === "LAG") return `Skipped ${skipped} to catch up. Search to see them.`;
  if (reason === "RESET") return "Events that a reset had skipped have been stored. Search to see them.";
  return "Events may be missing here, because retention removed them, or the event log was restored or failed over.";
}
