import { isReceived, notesOn } from "../../lib/frontend/deliveries/notes.ts";
import { type Delivery } from "../../sdk/index.ts";
import { formatTimestamp } from "../command/time.ts";
import { withoutControls } from "../output/control-characters.ts";

/** The lines that say why a delivery has not been received, and which commands would help. */
export function adviceOn(delivery: Delivery): string[] {
  const { name, canRetry, cancelledScheduleTime, overdue } = delivery;
  const lines = notesOn(delivery);
  if (canRetry && cancelledScheduleTime) lines.push(`To undo it, run: ${undoCommand(delivery)}`);
  if (canRetry && !isReceived(delivery)) lines.push(`To retry it, run: weir deliveries retry ${name}`);
  if (overdue) lines.push(`To dismiss it, run: weir deliveries cancel ${name}`);
  return lines.map((line) => withoutControls(line));
}

/** Selects the microsecond in which the delivery was cancelled. The command only plans, so it shows if that includes another. */
function undoCommand({ name, endTime }: Delivery): string {
  const nanos = endTime!.nanos + 1_000;
  const until = { seconds: endTime!.seconds + BigInt(Math.floor(nanos / 1e9)), nanos: nanos % 1e9 };
  const subscription = name.slice(0, name.lastIndexOf("/deliveries/"));
  return `weir deliveries recover ${subscription} --mode undo-cancel --failed-since ${formatTimestamp(endTime!)} --until ${formatTimestamp(until)}`;
}
