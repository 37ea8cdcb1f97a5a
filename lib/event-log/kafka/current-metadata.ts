import { within } from "../waiting.ts";
import { type AnyBrokerRequest, askAnyBroker, avoid, type BrokerAddress, keyOf } from "./any-broker.ts";

/** How long to wait for a second broker's metadata. That leaves time to get past one hung broker. */
const COMPARE_MS = 1_000;

/** A broker as the cluster's metadata lists it. */
export interface LiveBroker extends BrokerAddress {
  readonly nodeId: number;
}

/** The part of a Metadata response that tells how recent it is. */
export interface Metadata {
  readonly brokers: readonly LiveBroker[];
  /** Absent with kafkajs, which gets no leader epochs. */
  readonly topics?: readonly { readonly partitions: readonly { readonly leaderEpoch: number }[] }[];
}

/** A Metadata request. */
export interface MetadataRequest<B, M> extends AnyBrokerRequest<B, M> {
  /** Sends the request to a broker that a response has named. */
  readonly askListed: (broker: LiveBroker) => Promise<M>;
}

interface Answer<M> {
  readonly from: BrokerAddress;
  readonly metadata: M;
}

/**
 * Returns the more recent metadata of two brokers, or that of one if no other answers. A broker that is cut off from the
 * controller goes on naming itself as a leader. It then answers fetches with no records and never acknowledges a write, so no
 * error would make a client look elsewhere.
 */
export async function readCurrentMetadata<B, M extends Metadata>(request: MetadataRequest<B, M>): Promise<M> {
  const { addressOf, ask, askListed, combine } = request;
  const first = await askAnyBroker<B, Answer<M>>({
    ...request,
    ask: async (broker) => ({ from: addressOf(broker), metadata: await ask(broker) }),
  });
  const listed = first.metadata.brokers.toSorted((a, b) => a.nodeId - b.nodeId);
  if (listed.length < 2) return first.metadata;
  const indexOf = ({ from }: Answer<M>): number => listed.findIndex((each) => keyOf(each) === keyOf(from));

  /** Always asking the next broker in the list keeps a client on few connections. */
  function askAfter(previous: Answer<M>): Promise<Answer<M> | undefined> {
    const index = indexOf(previous);
    const asking = askAnyBroker<LiveBroker, Answer<M>>({
      brokers: index === -1 ? listed : [...listed.slice(index + 1), ...listed.slice(0, index)],
      addressOf: (broker) => broker,
      ask: async (broker) => ({ from: broker, metadata: await askListed(broker) }),
      combine,
    });
    return within(COMPARE_MS, "Asking another broker", asking).catch(() => undefined);
  }

  const second = await askAfter(first);
  // An address that is not listed, such as a load balancer's, may belong to the broker that gave the second answer.
  const third = second !== undefined && indexOf(first) === -1 ? await askAfter(second) : undefined;
  let newest = first;
  for (const other of [second, third]) {
    if (other === undefined || !isOutdated(newest.metadata, other.metadata)) continue;
    // That broker would also name outdated group coordinators.
    avoid(newest.from);
    newest = other;
  }
  return newest.metadata;
}

/** Each election raises a leader epoch, and the controller removes a broker that it no longer hears from. */
function isOutdated(own: Metadata, other: Metadata): boolean {
  const lead = sumOfEpochs(other) - sumOfEpochs(own);
  if (lead !== 0) return lead > 0;
  return own.brokers.some(({ nodeId }) => !other.brokers.some((each) => each.nodeId === nodeId));
}

function sumOfEpochs({ topics = [] }: Metadata): number {
  return topics.flatMap(({ partitions }) => partitions).reduce((sum, each) => sum + each.leaderEpoch, 0);
}
