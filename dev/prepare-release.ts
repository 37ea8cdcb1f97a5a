// `npm run release -- VERSION`: checks that the release tier has passed and that the bundled PostgreSQL is up to date, lists the
// other outdated dependencies, and sets the version. It commits and publishes nothing.
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";

import { compareVersions } from "#runtime/versions/safe.ts";

import { setVersion } from "./package/set-version.ts";
import { printList } from "./release-tier/print.ts";
import { describeFile, readResults, resultsPathOf } from "./release-tier/results.ts";

const GO_ON = "--allow-old-pins";
const NPM_TIMEOUT_MS = 300_000;

/** Its optional dependencies are the bundled PostgreSQL for each platform. */
const { version: current, optionalDependencies: pins } = JSON.parse(readFileSync("package.json", "utf8")) as {
  readonly version: string;
  readonly optionalDependencies: Readonly<Record<string, string>>;
};

try {
  release(process.argv.slice(2));
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exitCode = 1;
}

function release(args: readonly string[]): void {
  const [version = "", ...unknown] = args.filter((arg) => arg !== GO_ON);
  if (!/^(0|[1-9]\d*)(\.(0|[1-9]\d*)){2}$/.test(version) || unknown.length > 0)
    throw new Error(`Usage: npm run release -- MAJOR.MINOR.PATCH [${GO_ON}]`);
  if (compareVersions(version, current) <= 0) throw new Error(`The version must be higher than ${current}.`);

  checkReleaseTier();
  printList("Outdated dependencies", listOutdated());
  const behind = listOldPins();
  printList("Pins that are behind their line", behind);
  if (behind.length > 0 && !args.includes(GO_ON))
    throw new Error(
      "Nothing was changed. Raise those pins, and if their release notes have a security fix, also lib/runtime/versions/safe.ts. " +
        `To release without that, add ${GO_ON}.`,
    );
  printList(`Set the version to ${version} in`, setVersion(version));
}

function checkReleaseTier(): void {
  const path = resultsPathOf(process.cwd());
  if (path === undefined)
    throw new Error(
      "Nothing was changed, because there are uncommitted changes. Commit them, and run: .ci/run release",
    );
  const { missing, passedOnlyAlone } = readResults(path);
  printList("Files of the release tier that passed only alone", passedOnlyAlone.map(describeFile));
  printList("Files of the release tier that have not passed", missing?.map(describeFile) ?? []);
  if (missing?.length !== 0)
    throw new Error(
      "Nothing was changed, because the release tier has not passed at this commit. Run: .ci/run release",
    );
}

function listOutdated(): string[] {
  type Outdated = { readonly wanted: string; readonly latest: string };
  // npm gives a list for a package that several workspaces depend on.
  return Object.entries(askNpm("outdated") as Record<string, Outdated | Outdated[]>).flatMap(
    ([name, found]) => {
      const { wanted, latest } = [found].flat()[0]!;
      // An alias, which npm names "ALIAS:PACKAGE@VERSION", is there for its old version.
      return name in pins || name.includes(":") || compareVersions(latest, wanted) <= 0
        ? []
        : `${name} ${wanted} → ${latest}`;
    },
  );
}

/** `npm outdated` would not do, because it knows only the latest release, which may be of another line. */
function listOldPins(): string[] {
  return Object.entries(pins).flatMap(([name, pin]) => {
    const versions = [askNpm("view", name, "versions") as string | string[]].flat(2);
    const newest = versions
      .filter((each) => parseInt(each) === parseInt(pin))
      .reduce((a, b) => (compareVersions(b, a) > 0 ? b : a), pin);
    return newest === pin ? [] : `${name} ${pin} → ${newest}`;
  });
}

/** It goes by the output, because `npm outdated` also exits with 1 if it has found something. */
function askNpm(...args: readonly string[]): unknown {
  const { stdout, stderr, error } = spawnSync("npm", [...args, "--json", "--prefer-online"], {
    encoding: "utf8",
    timeout: NPM_TIMEOUT_MS,
  });
  const answer = error === undefined && stdout ? (JSON.parse(stdout) as object | string) : undefined;
  if (answer === undefined || Object.hasOwn(Object(answer), "error"))
    throw new Error(`Nothing was changed, because npm ${args.join(" ")} failed: ${error?.message ?? stderr}`);
  return answer;
}
