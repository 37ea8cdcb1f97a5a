import { expect, test } from "vitest";

import { loadConfig } from "../../config.ts";

test("a dead-letter topic that is too small for the events topic is rejected, with the size that fits", () => {
  const env = { WEIR_TOPIC_DEAD_LETTERS_MAX_SIZE: "8MiB" };
  expect(() => loadConfig(["topics"], env)).toThrow("WEIR_TOPIC_EVENTS_MAX_SIZE must be at most 1354KiB");
  expect(() => loadConfig(["topics"], { ...env, WEIR_TOPIC_EVENTS_MAX_SIZE: "1354KiB" })).not.toThrow();
});
