import { type Seek } from "#gen/weir/admin/v1/consumer_pb.ts";
import { type RestartTarget } from "#sdk/admin.ts";

/** The target that skips no more than a plan did. The end of the log keeps moving, so it is replaced by the plan's offsets. */
export function targetOfPlan(target: RestartTarget, seeks: readonly Seek[]): RestartTarget {
  if (target.case !== "latest" && target.case !== "time") return target;
  const offsets = seeks.map(({ topic, partition, to }) => ({ topic, partition, offset: to }));
  return { case: "explicit", value: { offsets } };
}
