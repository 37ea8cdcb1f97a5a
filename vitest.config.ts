import { defineConfig } from "vitest/config";

const folders =
  "{core,runtime,postgres,event-log,event-store,destinations,server,workers,sdk,cli,console,dev}";
const UNIT = "test/**/*.unit.test.ts";
const SLOW = "**/*.slow.test.ts";

const common = {
  // kafkajs sets timers with negative delays, and Node.js warns about each.
  execArgv: ["--disable-warning=TimeoutNegativeWarning"],
  setupFiles: ["./test/support/seed-properties.ts"],
  // These only end a test that hangs. They allow for a machine that is several times slower for a while.
  expect: { poll: { timeout: 30_000 } },
  testTimeout: 60_000,
  hookTimeout: 120_000,
};

const withServices = {
  ...common,
  globalSetup: "./test/support/services.ts",
  // Most suites wait more than they compute, so three at a time is fastest even on two cores.
  maxWorkers: 3,
};

export default defineConfig({
  test: {
    reporters: ["default", "./test/support/totals.ts"],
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
          sequence: { groupOrder: 1 },
        },
      },
      {
        test: {
          ...withServices,
          name: "slow",
          include: [`test/${SLOW}`, `${folders}/${SLOW}`],
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
});
