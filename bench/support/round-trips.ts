// Reads what a client sends to PostgreSQL without TLS. See "Message Formats" in PostgreSQL's manual.

/** How often each kind of round trip was made. A key names the statements of one, separated by " | ". */
export type RoundTrips = Readonly<Record<string, number>>;

const LABEL_LENGTH = 60;

/**
 * Returns a function that takes the bytes of one connection in order. It reports the start-up, each simple query and each
 * Sync as a round trip. A statement is labelled with its name, or with the start of its text if it has none.
 */
export function watchRoundTrips(onRoundTrip: (statements: string) => void): (chunk: Buffer) => void {
  let unread: Buffer = Buffer.alloc(0);
  let hasStarted = false;
  let unnamed = "";
  const bound: string[] = [];

  function read(type: string, body: Buffer): void {
    const strings = (): string[] => body.toString("latin1", 0, 2_000).split("\0", 2);
    if (type === "Q") onRoundTrip(strings()[0]!.split(";").map(shorten).join(" | "));
    else if (type === "P" && body[0] === 0) unnamed = shorten(strings()[1]!);
    else if (type === "B") bound.push(strings()[1] || unnamed);
    else if (type === "S") onRoundTrip(bound.splice(0).join(" | "));
  }

  return (chunk) => {
    unread = unread.length === 0 ? chunk : Buffer.concat([unread, chunk]);
    while (unread.length >= 5) {
      // Only the first message has no type.
      const end = hasStarted ? 1 + unread.readInt32BE(1) : unread.readInt32BE(0);
      if (unread.length < end) return;
      if (hasStarted) read(String.fromCharCode(unread[0]!), unread.subarray(5, end));
      else onRoundTrip("(a new connection)");
      hasStarted = true;
      unread = unread.subarray(end);
    }
  };
}

/** Leaves out numbers, so that statements that differ only in their values have one label. */
function shorten(text: string): string {
  const words = text.trim().replaceAll(/\s+/g, " ");
  return words.replaceAll(/\b\d[\d,]*/g, "N").slice(0, LABEL_LENGTH);
}
