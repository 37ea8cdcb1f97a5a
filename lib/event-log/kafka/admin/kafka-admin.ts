import { type Admin } from "../../log.ts";

/** The log's requests, and those with which Kafka's own code manages topics. */
export interface KafkaAdmin extends Admin, AsyncDisposable {
  /** Topics by name; one that does not exist is absent. */
  describeTopics(names: readonly string[]): Promise<ReadonlyMap<string, TopicDescription>>;
  /** The current number of brokers in the cluster. */
  brokerCount(): Promise<number>;
  /** Creates a topic. Does nothing if it already exists. */
  createTopic(topic: NewTopic): Promise<void>;
  /**
   * Sets the given topic configs and keeps the others. Resolves when the controller has committed the change; brokers
   * apply it shortly afterwards.
   */
  changeTopic(name: string, config: Readonly<Record<string, string>>): Promise<void>;
}

/** The current state of a topic. */
export interface TopicDescription {
  readonly name: string;
  readonly partitions: number;
  /** The smallest replica count of any partition, including replicas that are still catching up. */
  readonly replication: number;
  /** The smallest in-sync replica count of any partition. */
  readonly inSync: number;
  /** All configs by name, including broker defaults. Empty if the brokers refused to report them. */
  readonly config: ReadonlyMap<string, string>;
  /** The brokers' reason for that refusal. */
  readonly configRefusal?: string;
}

/** A topic to create. */
export interface NewTopic {
  readonly name: string;
  readonly partitions: number;
  readonly replication: number;
  readonly config: Readonly<Record<string, string>>;
}
