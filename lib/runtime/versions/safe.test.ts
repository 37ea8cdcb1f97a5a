import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

import { OLDEST_SAFE, requiredUpgrade } from "./safe.ts";

const read = (path: string): string => readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8");

test.for([
  ["Node.js", "26.9.0", 26],
  ["Node.js", "26.14.0", 26],
  ["PostgreSQL", "16.9", 16],
  ["PostgreSQL", "18.6", 18],
] as const)("%s %s needs an upgrade to a release of %d, which is safe", ([product, version, line]) => {
  const upgrade = requiredUpgrade(product, version)!;
  expect(parseInt(upgrade)).toBe(line);
  expect(requiredUpgrade(product, upgrade)).toBeUndefined();
});

test.for([
  ["Node.js", "26.100.0"],
  ["Node.js", "100.0.0"],
  ["PostgreSQL", "18.100"],
  ["PostgreSQL", "100.0"],
] as const)("%s %s, which is newer than Weir knows of, counts as safe", ([product, version]) => {
  expect(requiredUpgrade(product, version)).toBeUndefined();
});

test("the bundled PostgreSQL is safe on every platform", () => {
  const pins: Record<string, string> = JSON.parse(read("package.json")).optionalDependencies;
  expect(Object.entries(pins).filter(([, version]) => requiredUpgrade("PostgreSQL", version))).toEqual([]);
});

test("the image's Node.js is safe", () => {
  const [, version] = /^ARG NODE_IMAGE=node:(\d+\.\d+\.\d+)-slim$/m.exec(read("deploy/Dockerfile"))!;
  expect(requiredUpgrade("Node.js", version!)).toBeUndefined();
});

test("the manual has the same table", () => {
  for (const [product, versions] of Object.entries(OLDEST_SAFE))
    expect(read("docs/operating/security-updates.md")).toContain(`| ${product} | ${versions.join(", ")} |`);
});
