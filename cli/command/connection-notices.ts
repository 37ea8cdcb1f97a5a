import { explainTlsError } from "../../sdk/rpc/tls-error.ts";

interface CallError {
  readonly message: string;
  readonly reason?: string | undefined;
}

/** Says that a call is retried. An error with a reason is the server's answer, so the connection is not at fault. */
export function describeRetry(url: string, { message, reason }: CallError, ifUnanswered: string): string {
  const what = reason === undefined ? `${ifUnanswered} ${url}` : `${url} answered with an error`;
  return `${what}, retrying: ${explainTlsError(message)}\n`;
}

/** Reports each outage on standard error: once when it starts and once when it ends. */
export function connectionNotices(url: string): {
  onLost: (error: CallError) => void;
  onOpen: () => void;
} {
  let isLost = false;
  let hasOpened = false;
  // Said once, because a consumer that stays at its limit is rejected again and again.
  let isLimited = false;
  return {
    onLost({ message, reason }) {
      if (reason === "TENANT_LIMIT") {
        if (!isLimited) process.stderr.write(`Waiting, and retrying: ${message}\n`);
        isLimited = true;
        return;
      }
      const what = hasOpened ? "Lost the connection to" : "Cannot connect to";
      if (!isLost) process.stderr.write(describeRetry(url, { message, reason }, what));
      isLost = true;
    },
    onOpen() {
      if (isLost) process.stderr.write(`${hasOpened ? "Reconnected" : "Connected"} to ${url}.\n`);
      isLost = false;
      hasOpened = true;
    },
  };
}
