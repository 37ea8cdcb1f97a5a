import { posix } from "node:path";
import { defineConfig, type OxlintConfig, type OxlintOverride } from "oxlint";

import { type Layer, LAYERS } from "./dev/layers.ts";

/** How many levels of folders a layer can have. */
const MAX_DEPTH = 6;
const TEST_PACKAGES = ["vitest", "fast-check"];

const config: OxlintConfig = defineConfig({
  plugins: ["typescript", "import", "unicorn", "promise", "node", "vitest"],
  options: { typeAware: true, denyWarnings: true, reportUnusedDisableDirectives: "error" },
  categories: { correctness: "error" },
  ignorePatterns: [
    "sdk/gen/**",
    "examples/shop/gen/**",
    "test/sdk/project/**",
    "**/dist/**",
    "node_modules/**",
    ".weir/**",
  ],
  rules: {
    "typescript/no-floating-promises": "error",
    "typescript/no-misused-promises": "error",
    "typescript/switch-exhaustiveness-check": ["error", { considerDefaultExhaustiveForUnions: true }],
    "typescript/no-explicit-any": "error",
    "typescript/no-meaningless-void-operator": "off",
    "typescript/consistent-type-imports": ["error", { disallowTypeAnnotations: false }],
    "import/no-cycle": ["error", { ignoreTypes: false }],
    "no-console": "error",
    "node/no-process-env": "error",
    "max-lines": ["error", { max: 400 }],
    "vitest/expect-expect": ["error", { assertFunctionNames: ["expect*", "fc.assert"] }],
    "vitest/no-disabled-tests": "error",
    "vitest/no-focused-tests": "error",
  },
  overrides: [
    {
      files: ["examples/**"],
      rules: { "no-console": "off", "node/no-process-env": "off" },
    },
    {
      files: [
        "lib/runtime/config.ts",
        "lib/runtime/local-weir.ts",
        "cli/command/connection.ts",
        "cli/platform/exec.ts",
        "cli/subscriptions/option-values.ts",
        "lib/postgres-client/client.ts",
        "dev/**",
        "test/**",
        "bench/**",
      ],
      rules: { "node/no-process-env": "off" },
    },
    // A test file is divided by subject, not by length, because each further file starts its own servers.
    { files: ["test/**", "**/*.test.ts"], rules: { "max-lines": "off" } },
    ...Object.entries(LAYERS).flatMap(([folder, layer]) => rulesOf(folder, layer)),
  ],
});

export default config;

/**
 * The linter matches an import's text, and whether "../postgres/" leaves a layer depends on where it is written. So each
 * level of folders gets its own rule. Of the rules that match a file, the last one applies.
 */
function rulesOf(folder: string, { layers, packages, packagesIn = {} }: Layer): OxlintOverride[] {
  return Object.entries({ ".": [], ...packagesIn }).flatMap(([subfolder, morePackages]) =>
    Array.from({ length: MAX_DEPTH }, (_, depth) => {
      const from = posix.join(folder, subfolder, "*/".repeat(depth));
      const outside = posix.relative(from, posix.dirname(folder));
      const allowed = [
        ...layers.map((glob) => (glob.startsWith("#") ? glob : posix.relative(from, glob))),
        ...packages,
        ...morePackages,
      ];
      return [
        allowOnly(posix.join(from, "**"), outside, allowed),
        allowOnly(posix.join(from, "**/*.test.ts"), outside, [...allowed, ...TEST_PACKAGES]),
      ];
    }).flat(),
  );
}

/** Forbids all imports but the allowed ones, and relative ones that do not start with `outside`. */
function allowOnly(files: string, outside: string, allowed: readonly string[]): OxlintOverride {
  const group = ["*", "!./**", "!../**", `${outside}/**`, ...allowed.map((glob) => `!${glob}`)];
  const message = "dev/layers.ts lists what this folder may import.";
  return {
    files: [files],
    rules: { "no-restricted-imports": ["error", { patterns: [{ group, message }] }] },
  };
}
