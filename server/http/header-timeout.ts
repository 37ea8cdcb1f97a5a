import { type ServerHttp2Session } from "node:http2";

/** Enforces the header timeout on HTTP/2 sessions. */
export interface HeaderWatch {
  /** Watches a session until it closes. */
  add(session: ServerHttp2Session): void;
}

interface Watched {
  /** All streams up to this id are known to have complete headers. */
  complete: number;
  /** The stream that an outstanding PING is checking, and when the PING was sent. */
  pinged: { readonly stream: number; readonly since: number } | undefined;
}

const CHECK_INTERVAL_MS = 1_000;

/**
 * Destroys sessions whose client takes longer than `timeoutMs` (plus up to two seconds) to send a request's headers.
 * Node.js keeps a session with half a header block as long as it has other activity.
 *
 * Node.js reports only complete headers, but `lastProcStreamID` advances at their first byte. If it is ahead, the
 * headers are either still arriving or were rejected, which is not reported either. A PING tells the two apart: no
 * other frame may interrupt a header block (RFC 9113 section 6.2), so a client that replies has finished it. Incomplete
 * trailers are left to the call's deadline.
 */
export function createHeaderWatch(timeoutMs: number): HeaderWatch {
  const sessions = new Map<ServerHttp2Session, Watched>();
  let timer: NodeJS.Timeout | undefined;

  const check = (): void => {
    for (const [session, watched] of sessions) {
      const stream = session.state.lastProcStreamID ?? 0;
      if (watched.pinged !== undefined) {
        if (performance.now() - watched.pinged.since >= timeoutMs) session.destroy();
      } else if (stream > watched.complete) {
        watched.pinged = { stream, since: performance.now() };
        session.ping((error) => {
          watched.pinged = undefined;
          if (error === null) watched.complete = Math.max(watched.complete, stream);
        });
      }
    }
  };

  return {
    add(session) {
      const watched: Watched = { complete: 0, pinged: undefined };
      sessions.set(session, watched);
      timer ??= setInterval(check, Math.min(CHECK_INTERVAL_MS, timeoutMs)).unref();
      session.on("stream", ({ id = 0 }) => {
        watched.complete = Math.max(watched.complete, id);
      });
      session.once("close", () => {
        sessions.delete(session);
        if (sessions.size > 0) return;
        clearInterval(timer);
        timer = undefined;
      });
    },
  };
}
