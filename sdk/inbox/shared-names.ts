import { type LoggerOptions, warnOnce } from "../logger.ts";

/** The consumers of this process that have an inbox. */
const consumers = new Set<{ readonly inboxName: string; readonly subscription: string }>();

/**
 * Notes that a consumer has begun, and returns a function to call when it ends. It warns if another subscription has the same
 * inbox name. That is right only if no event matches both, or if one of them may skip it.
 */
export function noteInboxUse(inboxName: string, subscription: string, options: LoggerOptions): () => void {
  for (const other of consumers)
    if (other.inboxName === inboxName && other.subscription !== subscription)
      warnOnce(
        options,
        `${other.subscription} and ${subscription} share the inbox name ${JSON.stringify(inboxName)}. Of an event that matches both, only ` +
          "one of them will do its work. Give each subscription an inbox with a name of its own.",
      );
  const consumer = { inboxName, subscription };
  consumers.add(consumer);
  return () => consumers.delete(consumer);
}
