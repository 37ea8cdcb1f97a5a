import { ResponseError } from "@platformatic/kafka";
import type { metadataV12 } from "@platformatic/kafka/apis";

import { type Finding } from "#runtime/finding.ts";

import { type Inspector } from "./platformatic/inspector.ts";
import { getApi } from "./platformatic/library.ts";
import { within } from "../waiting.ts";

type View = metadataV12.MetadataResponse;

const REMEDY =
  "Make sure that each broker runs, can reach the controller, and is reachable from here. Stop no other broker until all replicas are in sync.";

/**
 * Names the brokers that these topics lack. It is a problem only if a partition has no leader that answers, so a rolling
 * restart gives a note. Returns nothing if none of the topics exists.
 */
export async function checkBrokers(
  { client }: Inspector,
  topics: string[],
  waitMs: number,
): Promise<Finding[]> {
  const metadata = await getApi<typeof metadataV12.api>(client, "Metadata");
  const { brokers } = await client.metadata({ topics: [] });
  const views: View[] = [];
  const silent = new Map<number, string>();
  // Every broker is asked, because one that is cut off from the controller believes that all is well.
  const asked = Array.from(brokers, async ([id, broker]) => {
    const response = client.connections.get(broker).then((to) => metadata.async(to, topics, false, false));
    try {
      views.push(await within(waitMs, "Asking a broker", response));
    } catch (error) {
      // The library also throws if a partition has no leader, or a topic does not exist.
      if (error instanceof ResponseError) views.push(error.response as View);
      else silent.set(id, `does not answer at ${broker.host}:${broker.port}`);
    }
  });
  await Promise.all(asked);
  if (views.length === 0) throw new Error(`broker ${[...silent][0]?.join(" ")}`);
  const findings = views.flatMap((view) => judge(view, silent));
  const worst = (["problem", "note", "ok"] as const).flatMap((status) =>
    findings.filter((each) => each.status === status),
  );
  return worst.slice(0, 1);
}

function judge({ brokers, topics }: View, silent: ReadonlyMap<number, string>): Finding | [] {
  const check = "Kafka brokers";
  const all = topics.flatMap(({ partitions }) => partitions);
  if (all.length === 0) return [];
  const leaderless = all.filter(({ leaderId }) => leaderId < 0 || silent.has(leaderId)).length;
  const behind = all.map(({ replicaNodes, isrNodes }) => replicaNodes.filter((id) => !isrNodes.includes(id)));
  const lacking = behind.filter((ids) => ids.length > 0).length;
  const ids = [...new Set(all.flatMap(({ replicaNodes }) => replicaNodes))].toSorted((a, b) => a - b);
  if (leaderless + lacking === 0 && !ids.some((id) => silent.has(id)))
    return { check, status: "ok", message: "In Weir's topics, all replicas are in sync." };
  const faults = ids.flatMap((id) => {
    if (!brokers.some(({ nodeId }) => nodeId === id)) return `Broker ${id} is missing from the cluster.`;
    if (silent.has(id)) return `Broker ${id} ${silent.get(id)}.`;
    return behind.flat().includes(id) ? `Broker ${id} is not in sync.` : [];
  });
  const counts = `Partitions of Weir's topics: ${all.length}. Without a reachable leader: ${leaderless}. With replicas out of sync: ${lacking}.`;
  const message = [...faults, counts].join(" ");
  return { check, status: leaderless > 0 ? "problem" : "note", message, remedy: REMEDY };
}
