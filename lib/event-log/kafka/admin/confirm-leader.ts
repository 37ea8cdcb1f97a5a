import { type AdminSession, type Leadership } from "../adapter.ts";
import { KafkaError } from "../errors.ts";
import { type TopicPartition } from "../../log.ts";
import { within } from "../../waiting.ts";

/** If a leader has fewer live followers than this, other brokers are asked too. */
const MIN_WITNESSES = 2;

/**
 * Returns a partition's leader if other brokers recognise it, and rejects otherwise. A broker that is cut off from the
 * controller still calls itself the leader, and only the brokers that have moved on can contradict it.
 *
 * @param waitMs how long to wait for another broker's answer.
 */
export async function confirmLeader(
  session: Pick<AdminSession, "leadership">,
  partition: TopicPartition,
  waitMs: number,
): Promise<Leadership> {
  const { leader } = await session.leadership(partition);
  if (leader < 0) throw new KafkaError("the partition has no leader");
  const claim = await session.leadership(partition, leader);
  if (claim.leader !== leader) throw new KafkaError(`broker ${leader} is no longer the leader`);
  // The controller drops a dead or stale broker from the metadata, so a real leader soon stops needing its answer.
  const live = claim.liveBrokers.filter((id) => id !== leader);
  const followers = live.filter((id) => claim.replicas.includes(id));
  // A replica that was down when the leader was cut off may have been elected since, and every broker would know.
  const others = [...new Set([...followers, ...live])].slice(0, Math.max(followers.length, MIN_WITNESSES));
  const views = await Promise.all(
    others.map((id) =>
      within(waitMs, `Asking broker ${id}`, session.leadership(partition, id)).catch(() => undefined),
    ),
  );
  const dissenter = views.findIndex(
    (view) => view !== undefined && (view.leader !== leader || view.leaderEpoch !== claim.leaderEpoch),
  );
  if (dissenter !== -1)
    throw new KafkaError(
      `broker ${leader} calls itself the leader, but broker ${others[dissenter]} disagrees`,
    );
  // If the other replicas are down, one may have returned and been elected, which only another broker can tell.
  const witnesses = followers.length > 0 || claim.replicas.length === 1 ? followers : others;
  // With three or more replicas, a successor needs a second replica to accept a write. So one silent replica cannot hide it.
  const silent = witnesses.filter((_, index) => views[index] === undefined);
  if (silent.length > (witnesses.length > 1 ? 1 : 0))
    throw new KafkaError(
      `broker ${leader} calls itself the leader, but broker ${silent.join(" and broker ")} did not answer`,
    );
  return claim;
}
