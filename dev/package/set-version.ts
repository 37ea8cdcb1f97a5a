import { readFileSync, writeFileSync } from "node:fs";

/** The text that comes right before Weir's version, by file. */
const PLACES: Readonly<Record<string, RegExp>> = {
  "package.json": /^ {2}"version": "/,
  "cli/package.json": /^ {2}"version": "/,
  "sdk/package.json": /^ {2}"version": "/,
  "package-lock.json": /"name": "@weir\/\w+",\s+"version": "/,
  "sdk/version.ts": /VERSION = "/,
  "sdk/python/pyproject.toml": /^version = "/,
  "sdk/README.md": /weir-sdk-/,
  "examples/starter/package.json": /weir-sdk-/,
  "deploy/helm/weir/Chart.yaml": /^(?:version|appVersion): /,
  "README.md": /weir-platform-/,
  "docs/getting-started/first-event.md": /weir-platform-/,
  "docs/operating/deploy.md": /\/weir:/,
  "docs/operating/running.md": /weir-platform-/,
};
const UNRELEASED = /^## Unreleased$/m;

/**
 * Sets the version in the clone that is the current folder, and replaces the changelog's heading "Unreleased" with the
 * version and today's date in UTC.
 *
 * @returns the files that it has changed.
 * @throws before it changes anything, if a file lacks its place for the version.
 */
export function setVersion(version: string): string[] {
  if (!UNRELEASED.test(readFileSync("CHANGELOG.md", "utf8")))
    throw new Error(
      'Nothing was changed. First describe the release in CHANGELOG.md, under "## Unreleased".',
    );
  const today = new Date().toISOString().slice(0, 10);
  const edited = [
    ...Object.entries(PLACES).map(([file, before]) =>
      edit(file, new RegExp(`(?<=${before.source})\\d+\\.\\d+\\.\\d+`, "gm"), version),
    ),
    edit("CHANGELOG.md", UNRELEASED, `## ${version} - ${today}`),
  ];
  for (const { file, text } of edited) writeFileSync(file, text);
  return edited.map(({ file }) => file);
}

function edit(file: string, pattern: RegExp, replacement: string): { file: string; text: string } {
  const text = readFileSync(file, "utf8");
  if (text.search(pattern) < 0)
    throw new Error(`Nothing was changed, because ${file} has no text that matches ${String(pattern)}.`);
  return { file, text: text.replace(pattern, replacement) };
}
