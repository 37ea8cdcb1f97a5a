import { within } from "../waiting.ts";

/** How long a broker has to answer before the next one is asked too. */
const HEDGE_MS = 500;
/** How long a broker that was late, failed or gave outdated metadata is asked last. */
const AVOID_MS = 30_000;

/** By `host:port`: until when a broker is asked last, by `performance.now()`. All clients of the process share it. */
const avoided = new Map<string, number>();

/** Where a broker listens. */
export interface BrokerAddress {
  readonly host: string;
  readonly port: number;
}

/** A request that any broker can answer, and that is safe to repeat. */
export interface AnyBrokerRequest<B, T> {
  /** In order of preference. */
  readonly brokers: readonly B[];
  readonly addressOf: (broker: B) => BrokerAddress;
  readonly ask: (broker: B) => Promise<T>;
  /** Whether an error is the broker's answer, so that no other broker is asked. */
  readonly isAnswer?: (error: unknown) => boolean;
  /** Returns the error to throw if no broker answers. */
  readonly combine: (errors: Error[]) => Error;
}

/**
 * Returns the first answer to a hedged request. A hung broker still accepts connections, and looks like a slow one.
 * So the next broker is asked whenever one fails or is late, but a late answer still counts.
 */
export async function askAnyBroker<B, T>(request: AnyBrokerRequest<B, T>): Promise<T> {
  const { brokers, addressOf, ask, isAnswer, combine } = request;
  for (const [key, until] of avoided) if (until < performance.now()) avoided.delete(key);
  const rankOf = (broker: B): number => avoided.get(keyOf(addressOf(broker))) ?? 0;
  // The answers are wrapped, because `Promise.any` would skip one that is an error.
  const attempts: Promise<{ readonly answer: Promise<T> }>[] = [];
  for (const broker of brokers.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    const answer = ask(broker);
    const attempt = answer.then(
      () => ({ answer }),
      (error: Error) => (isAnswer?.(error) ? { answer } : Promise.reject(error)),
    );
    attempts.push(attempt);
    const answered = Promise.race([attempt, Promise.any(attempts)]);
    const first = await within(HEDGE_MS, "Asking a broker", answered).catch(() => undefined);
    if (first !== undefined) return first.answer;
    avoid(addressOf(broker));
  }
  const late = await Promise.any(attempts).catch(({ errors }: AggregateError) => {
    throw combine(errors as Error[]);
  });
  return late.answer;
}

/** Makes all clients of the process ask this broker last for a while. */
export function avoid(address: BrokerAddress): void {
  avoided.set(keyOf(address), performance.now() + AVOID_MS);
}

/** Returns `host:port`. */
export function keyOf({ host, port }: BrokerAddress): string {
  return `${host}:${port}`;
}
