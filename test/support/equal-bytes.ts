import { expect } from "vitest";

// vitest lists every index of a byte array as a key, which takes tens of milliseconds for a large payload. Arrays that differ
// are still left to it.
expect.addEqualityTesters([
  (a: unknown, b: unknown) =>
    a instanceof Uint8Array &&
    b instanceof Uint8Array &&
    a.constructor === b.constructor &&
    Buffer.compare(a, b) === 0
      ? true
      : undefined,
]);
