import { defineConfig } from "vitest/config";

import { whyNoKafka } from "./test/support/no-kafka.ts";

const folders =
  "{core,runtime,postgres,event-log,event-store,destinations,json-schema,server,workers,sdk,cli,console,dev}";
const UNIT = "test/**/*.unit.test.ts";
const SLOW = "**/*.slow.test.ts";

const noKafka = whyNoKafka();

const common = {
  tags: [
    { name: "kafka", description: "Needs a Kafka broker.", ...(noKafka !== undefined && { skip: true }) },
  ],
  ...(noKafka !== undefined && { env: { WEIR_TEST_EVENT_LOG: "postgres" } }),
  // kafkajs sets timers with negative delays, and Node.js warns about each.
  execArgv: ["--disable-warning=TimeoutNegativeWarning"],
  setupFiles: ["./test/support/each-file.ts"],
  // Node.js runs the sources itself, as in production.
  experimental: { viteModuleRunner: false, nodeLoader: false },
  // Loading the modules takes longer than most files' tests, so a process runs one file after another.
  isolate: false,
  // More than the cores of a small machine, because most suites also wait.
  maxWorkers: 4,
  // These only end a test that hangs. They allow for a machine that is several times slower for a while.
  expect: { poll: { timeout: 30_000 } },
  testTimeout: 60_000,
  hookTimeout: 120_000,
};

const withServices = { ...common, globalSetup: "./test/support/services.ts" };

export default defineConfig({
  test: {
    reporters: ["default", ["./test/support/totals.ts", { noKafka }]],
    coverage: { provider: "v8", include: [`${folders}/**/*.ts`], exclude: ["sdk/gen/**", "sdk/dist/**"] },
    projects: [
      {
        test: {
          ...common,
          name: "unit",
          include: [`${folders}/**/*.test.ts`, UNIT],
          exclude: [SLOW, "**/node_modules/**"],
        },
      },
      {
        test: {
          ...withServices,
          name: "integration",
          include: ["test/**/*.test.ts"],
          exclude: [UNIT, SLOW],
        },
      },
      {
        test: {
          ...withServices,
          name: "slow",
          include: [`test/${SLOW}`, `${folders}/${SLOW}`],
          // These files replace more of their process's state, and start whole clusters.
          isolate: true,
          sequence: { groupOrder: 1 },
        },
      },
    ],
  },
});
