import { expect, vi } from "vitest";

import { type Release } from "../../support/programs/released.ts";
import { type Weir } from "../../support/weir.ts";
import { type Installation } from "../installation.ts";
import { type Api, type ReleasedSdk, type Sdk } from "./api.ts";

/** A released version that is running. */
export interface Before {
  readonly version: Release;
  readonly installation: Installation;
  readonly weir: Weir;
  readonly api: Api;
  readonly sdk: ReleasedSdk;
  /** Is disposed of after the last test of the upgrade. */
  readonly stack: AsyncDisposableStack;
}

/** This checkout, running on what the release stored. */
export interface After {
  readonly weir: Weir;
  readonly api: Sdk;
}

/** One kind of stored data. Its events have a source of their own, because the kinds are written at the same time. */
export interface Kind {
  readonly name: string;
  /** The first release that has it. */
  readonly since: Release;
  /** Makes the release store it. Returns the test that uses it after the upgrade. */
  write(before: Before): Promise<(after: After) => Promise<void>>;
  /** Returns what a user sees of it. Whatever the release answers, this checkout must answer too. */
  read?(api: Api): Promise<unknown>;
}

interface Matchers {
  toEqual(expected: unknown): Promise<void>;
  toHaveLength(length: number): Promise<void>;
  toHaveProperty(name: string): Promise<void>;
  toMatchObject(expected: object): Promise<void>;
}

/** Waits for what the workers do. Unlike `expect.poll`, it also works in a hook. */
export function eventually(read: () => unknown): Matchers {
  const until = (check: (value: unknown) => void): Promise<void> =>
    vi.waitFor(async () => check(await read()), { timeout: 60_000, interval: 100 });
  return {
    toEqual: (expected) => until((value) => expect(value).toEqual(expected)),
    toHaveLength: (length) => until((value) => expect(value).toHaveLength(length)),
    toHaveProperty: (name) => until((value) => expect(value).toHaveProperty(name)),
    toMatchObject: (expected) => until((value) => expect(value).toMatchObject(expected)),
  };
}
