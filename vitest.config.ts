import { globSync } from "node:fs";
import { availableParallelism } from "node:os";
import { defineConfig, type ViteUserConfig } from "vitest/config";

import { hasBothLogsTag, whyNoKafka } from "./test/support/kafka.ts";
import { LongestFirst } from "./test/support/sequencer.ts";
import { hasSlowCases, REPEAT_ON_KAFKA, type Tier, tierOf } from "./test/support/tiers.ts";

const folders = "{lib,server,workers,commands,sdk,cli,console,dev}";
const files = globSync([`${folders}/**/*.test.ts`, "test/**/*.test.ts"], {
  cwd: import.meta.dirname,
  exclude: ["**/node_modules"],
});
const filesOf = (tier: Tier): string[] => files.filter((file) => tierOf(file) === tier);
const QUICK = [...filesOf("unit"), ...filesOf("integration")];

/** These release tests saturate the machine by themselves. Beside other files, Weir's requests and leases would time out. */
const RUN_ALONE = filesOf("release").filter((file) =>
  /^test\/(faults\/|deliveries\/small-server|upgrade\/programs\/)/.test(file),
);

/** These slow files replace global state, measure the heap, or kill servers whose clients may go on reconnecting, so each gets a new process. */
const ISOLATED = filesOf("slow").filter((file) =>
  /^test\/(faults|sdk|telemetry|upgrade)\/|outage|failover|frozen|network-cut|-heap\./.test(file),
);

const noKafka = whyNoKafka();

const common = {
  tags: [
    { name: "kafka", description: "Needs a Kafka broker.", ...(noKafka !== undefined && { skip: true }) },
    { name: "both-logs", description: "The release tier repeats it on Kafka." },
    { name: "slow", description: "Belongs to the slow tier, although its file is in the quick tier." },
  ],
  // kafkajs sets timers with negative delays, and Node.js warns about each.
  execArgv: ["--disable-warning=TimeoutNegativeWarning"],
  setupFiles: ["./test/support/each-file.ts"],
  // Node.js runs the sources itself, as in production.
  experimental: { viteModuleRunner: false, nodeLoader: false },
  // More than the cores of a small machine, because most suites also wait.
  maxWorkers: 4,
  // These only end a test that hangs. They allow for a machine that is several times slower for a while.
  expect: { poll: { timeout: 30_000 } },
  testTimeout: 60_000,
  hookTimeout: 120_000,
};

// In a process that lives for seconds, optimising code and growing the heap step by step cost more CPU than they save.
const SHORT_LIVED = [
  "--no-turbofan",
  "--invocation-count-for-maglev=3000",
  "--min-semi-space-size=16",
  "--single-threaded-gc",
];

const shared = {
  ...common,
  // Loading the modules takes longer than most files' tests, so a process runs one file after another.
  isolate: false,
  sequence: { groupOrder: 2 },
  execArgv: [...common.execArgv, ...SHORT_LIVED, "--heap-growing-percent=200"],
  env: { WEIR_TEST_NODE_FLAGS: [...SHORT_LIVED, "--initial-old-space-size=128"].join(" ") },
};

// Slow files share processes too, but gain nothing from those flags.
const slow = {
  ...common,
  isolate: false,
  sequence: { groupOrder: 4 },
  // Each poll takes CPU from the other files.
  expect: { poll: { ...common.expect.poll, interval: 150 } },
};
const slowCases = { ...slow, tagsFilter: ["slow"] };

// Release files replace more of their process's state, and start whole clusters. With more files than cores, their
// requests and leases would time out.
const onePerCore = { maxWorkers: availableParallelism() };
const isolated = { ...common, ...onePerCore, isolate: true, sequence: { groupOrder: 3 } };
const alone = { ...isolated, maxWorkers: 1, sequence: { groupOrder: 1 } };

const config: ViteUserConfig = defineConfig({
  test: {
    globalSetup: "./test/support/services.ts",
    // For --watch. Vitest cannot see which sources a test loads, or which ones run in the processes that it starts.
    forceRerunTriggers: [`${import.meta.dirname}/{${folders},serve,test}/**/*.{ts,tsx,mjs}`],
    sequence: { sequencer: LongestFirst },
    reporters: ["default", ["./test/support/totals.ts", { noKafka }]],
    coverage: {
      provider: "v8",
      reporter: ["html", "text-summary"],
      include: [`${folders}/**/*.ts`],
      exclude: ["sdk/gen/**", "sdk/dist/**"],
    },
    projects: [
      // Each project has processes of its own, so one for the whole tier loads the modules half as often as its two parts.
      { test: { ...shared, name: "quick", include: QUICK } },
      { test: { ...shared, name: "unit", include: filesOf("unit") } },
      { test: { ...shared, name: "integration", include: filesOf("integration") } },
      { test: { ...slowCases, name: "slow-cases", include: QUICK.filter(hasSlowCases) } },
      { test: { ...slow, name: "slow", include: filesOf("slow"), exclude: ISOLATED } },
      { test: { ...slow, name: "slow-isolated", include: ISOLATED, isolate: true } },
      { test: { ...isolated, name: "release", include: filesOf("release"), exclude: RUN_ALONE } },
      { test: { ...alone, name: "release-alone", include: RUN_ALONE } },
      {
        test: {
          ...shared,
          ...onePerCore,
          sequence: { groupOrder: 5 },
          name: REPEAT_ON_KAFKA,
          include: files.filter(hasBothLogsTag),
          provide: { isRepeatOnKafka: true },
        },
      },
    ],
  },
});

export default config;
