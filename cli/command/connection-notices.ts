/** Reports each outage on standard error: once when it starts and once when it ends. */
export function connectionNotices(url: string): {
  onLost: (error: { message: string }) => void;
  onOpen: () => void;
} {
  let isLost = false;
  let hasOpened = false;
  return {
    onLost({ message }) {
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
