import { afterAll, afterEach, beforeAll } from "vitest";

import { type Broker, brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";
import { type Cluster, openCluster } from "../support/kafka/cluster-fixture.ts";
import { startOwnCluster } from "../support/kafka/own-broker.ts";
import {
  judge,
  openPublisher,
  type Publisher,
  type PublisherName,
  type Verdict,
} from "../support/kafka/publishers.ts";

interface Experiment {
  readonly name: PublisherName;
  readonly broker: Broker;
  readonly topic: string;
  readonly publisher: Publisher;
}

const PUBLISHERS: readonly PublisherName[] = ["plain kafkajs", ...CLIENTS];

/** A cluster of three brokers that the tests of one file share. */
export interface ClusterSuite {
  readonly cluster: Cluster;
  readonly brokers: ReadonlyMap<PublisherName, Broker>;
  /** Runs one scenario with every publisher, each on its own topic, and checks the results against the log. */
  readonly experiment: (
    replicas: readonly (readonly number[])[],
    run: (all: readonly Experiment[]) => Promise<void>,
  ) => Promise<ReadonlyMap<PublisherName, Verdict>>;
}

/** Starts the cluster before the file's tests, and stops it after them. */
export function useCluster(): ClusterSuite {
  const resources = new AsyncDisposableStack();
  let cluster: Cluster;
  const brokers = new Map<PublisherName, Broker>();
  beforeAll(async () => {
    const nodes = resources.use(await startOwnCluster());
    cluster = resources.use(openCluster(nodes));
    const connection = brokerConnection(nodes.map(({ address }) => address).join());
    for (const name of CLIENTS) brokers.set(name, resources.use(await openBroker(connection, name)));
    brokers.set("plain kafkajs", brokers.get("kafkajs")!);
  }, 120_000);
  afterAll(() => resources.disposeAsync());
  afterEach(() => {
    for (const { proxy } of cluster.nodes) proxy.mode = "pass";
  });

  async function experiment(
    replicas: readonly (readonly number[])[],
    run: (all: readonly Experiment[]) => Promise<void>,
  ): Promise<ReadonlyMap<PublisherName, Verdict>> {
    await using stack = new AsyncDisposableStack();
    const all = await Promise.all(
      PUBLISHERS.map(async (name): Promise<Experiment> => {
        const broker = brokers.get(name)!;
        const topic = broker.name("cluster");
        await cluster.topic(topic, replicas);
        return { name, broker, topic, publisher: stack.use(await openPublisher(name, broker, topic)) };
      }),
    );
    await run(all);
    const verdicts = all.map(
      async ({ name, broker, topic, publisher }) => [name, await judge(broker, topic, publisher)] as const,
    );
    return new Map(await Promise.all(verdicts));
  }

  return {
    get cluster() {
      return cluster;
    },
    brokers,
    experiment,
  };
}
