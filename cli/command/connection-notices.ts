/** Reports each outage on standard error: once when it starts and once when it ends. */
export function connectionNotices(url: string): {
  onLost: (error: { message: string }) => void;
  onOpen: () => void;
} {
  let isLost = false;
  return {
    onLost({ message }) {
      if (!isLost) process.stderr.write(`Lost the connection to ${url}, retrying: ${message}\n`);
      isLost = true;
    },
    onOpen() {
      if (isLost) process.stderr.write(`Reconnected to ${url}.\n`);
      isLost = false;
    },
  };
}
