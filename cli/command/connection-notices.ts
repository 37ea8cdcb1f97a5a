/** Reports each outage on standard error: once when it starts and once when it ends. */
export function connectionNotices(url: string): {
  onLost: (error: { message: string; reason?: string | undefined }) => void;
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
      const what = hasOpened ? "Lost the connection" : "Cannot connect";
      if (!isLost) process.stderr.write(`${what} to ${url}, retrying: ${message}\n`);
      isLost = true;
    },
    onOpen() {
      if (isLost) process.stderr.write(`${hasOpened ? "Reconnected" : "Connected"} to ${url}.\n`);
      isLost = false;
      hasOpened = true;
    },
  };
}
