import { type Admin } from "./log.ts";

/**
 * Like {@link Admin.logRanges}, but each end comes from a leader that other brokers recognise. Use it for work that must cover
 * every accepted event, because a stale broker's log lacks the newest ones.
 *
 * @throws EventLogError if an end cannot be confirmed.
 */
export async function confirmedRanges(
  admin: Pick<Admin, "logRanges" | "confirmEnd">,
  topic: string,
): ReturnType<Admin["logRanges"]> {
  const confirmed = Array.from(await admin.logRanges(topic), async ([partition, range]) => {
    const { end } = await admin.confirmEnd({ topic, partition });
    return [partition, { ...range, end }] as const;
  });
  return new Map(await Promise.all(confirmed));
}
