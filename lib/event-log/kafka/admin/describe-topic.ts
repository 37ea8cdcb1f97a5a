import { type TopicReplicas } from "../adapter.ts";
import { errorText } from "../../errors.ts";
import { isRefusal } from "../errors.ts";
import { type TopicDescription } from "./kafka-admin.ts";

/** Describes topics from their replicas and configs. A topic whose configs the brokers refuse to report has none. */
export async function toDescriptions(
  topics: readonly TopicReplicas[],
  readConfig: (topic: string) => Promise<ReadonlyMap<string, string>>,
): Promise<ReadonlyMap<string, TopicDescription>> {
  const described = topics.map(async ({ name, partitions }): Promise<[string, TopicDescription]> => {
    const layout = {
      name,
      partitions: partitions.length,
      replication: Math.min(...partitions.map(({ replicas }) => replicas.length)),
      inSync: Math.min(...partitions.map(({ isr }) => isr.length)),
    };
    try {
      return [name, { ...layout, config: await readConfig(name) }];
    } catch (error) {
      if (!isRefusal(error)) throw error;
      return [name, { ...layout, config: new Map(), configRefusal: errorText(error) }];
    }
  });
  return new Map(await Promise.all(described));
}
