import { errorOfStatus, isOutcomeUnknown } from "../../sdk/rpc/retry.ts";
import {
  cloudEvent,
  type CloudEvent,
  createWeirClient,
  type Receipt,
  Stage,
  type WeirError,
  weirErrorOf,
} from "../../sdk/index.ts";
import { createRandom } from "../support/random.ts";
import { type Killer, pause } from "../support/kills.ts";
import { type Ledger, nameOf } from "../support/ledger.ts";
import { type Part, type Platform } from "./platform.ts";
import { payloadOf } from "./webhook-receiver.ts";

/** The producers of a run. Events are numbered from 0. */
export interface Senders {
  /** The partition key of an event. The events of a key are first sent, and acknowledged, in the order of their numbers. */
  keyOf(index: number): string;
  /** How often each answer was given for an event, such as "stored" or "refused: PRODUCER_UNAVAILABLE". */
  readonly answers: Readonly<Record<string, number>>;
  /** How far the foremost sender has come, from 0 to 1. */
  progress(): number;
  /** Sends every event until it is acknowledged, and never again after that. Writes each answer into the ledger. */
  send(ledger: Ledger, killer: Killer<Part>, signal: AbortSignal): Promise<void>;
}

const SENDERS = 8;
/** How many of them ask for a receipt that says "stored". */
const WAITING_SENDERS = 2;
/** Each sender spreads a fault's share of the events over this many batches, so that requests arrive throughout the fault. */
const BATCHES_PER_FAULT = 4;
const MAX_PAUSE_MS = 300;
const HOUR_MS = 3_600_000;

/** One event in this many is of the type "order.paid". */
export const PAID_EVERY = 20;

/** The data of an event. It is short, so that a million fit into a quarter of an hour on two cores. */
export function dataOf(index: number): string {
  return payloadOf(index).slice(0, 16 + (index % 48));
}

/** Prepares to send events in batches. The SDK's publisher would hide the answers that it retries. */
export function createSenders(
  { baseUrl, token }: Platform,
  { events, kills, seed }: { readonly events: number; readonly kills: number; readonly seed: number },
): Senders {
  const { ingest } = createWeirClient({ baseUrl, token });
  const size = Math.min(256, Math.ceil(events / (kills * SENDERS * BATCHES_PER_FAULT)));
  const random = createRandom(seed);
  const began = Date.now();
  let front = 0;
  const answers: Record<string, number> = {};
  const count = (answer: string): void => void (answers[answer] = (answers[answer] ?? 0) + 1);
  // So a key belongs to one sender, and a batch has it once.
  const keyOf = (index: number): string => `customers/${index % (SENDERS * size)}`;

  const createEvent = (index: number): CloudEvent =>
    cloudEvent({
      ...nameOf(index),
      type: index % PAID_EVERY === 0 ? "order.paid" : "order.placed",
      subject: keyOf(index),
      time: new Date(began + ((index * 7_919) % (2 * HOUR_MS)) - HOUR_MS),
      datacontenttype: "text/plain",
      data: dataOf(index),
      extensions: { half: String(index % 2) },
    });

  async function request(
    batch: readonly number[],
    waitFor: Stage,
  ): Promise<readonly (Receipt | WeirError)[]> {
    try {
      // Some faults outlast the shorter deadline, so that a request is abandoned while its events are on their way.
      const timeoutMs = waitFor === Stage.STORED ? 2_000 : 15_000;
      const { results } = await ingest.batchCreateEvents(
        { events: batch.map(createEvent), waitFor },
        { timeoutMs },
      );
      return results.map(({ outcome }) =>
        outcome.case === "receipt" ? outcome.value : errorOfStatus(outcome.value),
      );
    } catch (error) {
      return Array.from<WeirError>({ length: batch.length }).fill(weirErrorOf(error)!);
    }
  }

  /** Returns whether the event is acknowledged. */
  function record(ledger: Ledger, index: number, answer: Receipt | WeirError): boolean {
    if ("stage" in answer) {
      ledger.acknowledged(index, answer);
      count(answer.stage === Stage.STORED ? "stored" : "accepted");
      return true;
    }
    const isUnknown = isOutcomeUnknown(answer);
    if (isUnknown) ledger.unknown(index);
    count(`${isUnknown ? "unknown" : "refused"}: ${answer.reason ?? "no response"}`);
    return false;
  }

  return {
    keyOf,
    answers,
    progress: () => front / events,
    async send(ledger, killer, signal) {
      async function sendAs(sender: number): Promise<void> {
        for (let first = sender * size; first < events; first += SENDERS * size) {
          await killer.admit(first / events);
          let batch = Array.from({ length: Math.min(size, events - first) }, (_, at) => first + at);
          for (const index of batch) ledger.sent(index, Buffer.from(dataOf(index)));
          // One that has fallen behind does not wait, or every kill of a worker would hold up the next faults.
          const isWaiting = sender < WAITING_SENDERS && front - first < events / kills;
          while (batch.length > 0) {
            await pause(signal, random.below(MAX_PAUSE_MS));
            const results = await request(batch, isWaiting ? Stage.STORED : Stage.ACCEPTED);
            batch = batch.filter((index, at) => !record(ledger, index, results[at]!));
          }
          front = Math.max(front, first + size);
        }
      }
      await Promise.all(Array.from({ length: SENDERS }, (_, sender) => sendAs(sender)));
    },
  };
}
