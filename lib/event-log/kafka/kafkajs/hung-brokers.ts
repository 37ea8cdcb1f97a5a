import { type AnyBrokerRequest, askAnyBroker } from "../any-broker.ts";
import { type LiveBroker, type Metadata, readCurrentMetadata } from "../current-metadata.ts";

/** The part of kafkajs' broker pool that chooses a broker to ask for metadata. */
interface BrokerPool {
  readonly brokers: Record<string, PooledBroker>;
  readonly rootLogger: unknown;
  readonly versions: unknown;
  /** Without an argument, each call returns the next bootstrap broker, and after the last one the first again. */
  readonly connectionPoolBuilder: { build(broker?: LiveBroker): Promise<PooledBroker["connectionPool"]> };
  seedBroker: PooledBroker | undefined;
  createBroker(options: object): PooledBroker;
  connectBroker(broker: PooledBroker): Promise<void>;
  createSeedBroker: () => Promise<void>;
  /** Only `refreshMetadata` calls this. */
  findConnectedBroker: () => Promise<Pick<PooledBroker, "metadata">>;
}

interface PooledBroker {
  readonly connectionPool: { readonly host: string; readonly port: number };
  connect(): Promise<void>;
  metadata(topics: unknown): Promise<Metadata>;
}

const ANY_BROKER: Pick<AnyBrokerRequest<PooledBroker, unknown>, "addressOf" | "combine"> = {
  addressOf: ({ connectionPool }) => connectionPool,
  // kafkajs decides by an error's name what to do next.
  combine: ([first]) => first!,
};

type ErrorClass = new (message: string) => Error;

/** Applies the patches that keep one hung broker from holding up a client. `load` loads a file of kafkajs. */
export function tolerateHungBrokers(load: <T>(path: string) => T): void {
  hedgeRequests(load<{ prototype: BrokerPool }>("cluster/brokerPool.js").prototype);
  closeWithoutWaiting(
    load<{ prototype: ClosingQueue }>("network/requestQueue/index.js").prototype,
    load<{ KafkaJSConnectionError: ErrorClass }>("errors.js").KafkaJSConnectionError,
  );
}

/**
 * Upstream never gets past a first bootstrap broker that accepts connections and hangs, and later asks a single broker
 * for metadata. This patch hedges both, and compares the metadata with a second broker's.
 */
function hedgeRequests(prototype: BrokerPool): void {
  const { createSeedBroker, findConnectedBroker } = prototype;
  prototype.createSeedBroker = async function () {
    await createSeedBroker.call(this);
    const brokers = [this.seedBroker!];
    const { host, port } = this.seedBroker!.connectionPool;
    for (;;) {
      const connectionPool = await this.connectionPoolBuilder.build();
      if (connectionPool.host === host && connectionPool.port === port) break;
      brokers.push(this.createBroker({ connectionPool, logger: this.rootLogger }));
    }
    if (brokers.length === 1) return;
    const ask = (broker: PooledBroker): Promise<PooledBroker> => broker.connect().then(() => broker);
    // If all fail, the caller tries the first once more, and reports or retries as usual.
    this.seedBroker = await askAnyBroker({ ...ANY_BROKER, brokers, ask }).catch(() => brokers[0]);
  };
  prototype.findConnectedBroker = async function () {
    const first = (await findConnectedBroker.call(this)) as PooledBroker;
    return {
      metadata: (topics) => {
        const ask = (broker: PooledBroker): Promise<Metadata> =>
          this.connectBroker(broker).then(() => broker.metadata(topics));
        return readCurrentMetadata({
          ...ANY_BROKER,
          brokers: [...new Set([first, ...Object.values(this.brokers)])],
          ask,
          askListed: (listed) => addToPool(this, listed).then(ask),
          isAnswer: (error) => error instanceof Error && error.name === "KafkaJSProtocolError",
        });
      },
    };
  };
}

/** Returns the pool's broker with this id. A new client's pool is empty, and a refresh removes what the metadata lacks. */
async function addToPool(pool: BrokerPool, listed: LiveBroker): Promise<PooledBroker> {
  const { rootLogger: logger, versions } = pool;
  const { nodeId } = listed;
  if (pool.brokers[nodeId] !== undefined) return pool.brokers[nodeId];
  const connectionPool = await pool.connectionPoolBuilder.build(listed);
  return (pool.brokers[nodeId] ??= pool.createBroker({ connectionPool, logger, versions, nodeId }));
}

/** The part of kafkajs' request queue that runs when its connection is closed. */
interface ClosingQueue {
  rejectAll(error: Error): void;
  waitForPendingRequests: () => Promise<void>;
}

/**
 * Before upstream closes a connection, it waits for the answers to all requests. A refresh of the metadata would therefore wait
 * for the very broker that it has found to be gone. With this patch those requests fail.
 */
function closeWithoutWaiting(prototype: ClosingQueue, ConnectionError: ErrorClass): void {
  prototype.waitForPendingRequests = async function () {
    this.rejectAll(new ConnectionError("Connection closed"));
  };
}
