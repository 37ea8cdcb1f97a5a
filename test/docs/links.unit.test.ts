import { existsSync } from "node:fs";
import { dirname, join, matchesGlob } from "node:path";
import { expect, test } from "vitest";

import { FILES, PAGES, proseOf, read, ROOT } from "../support/markdown.ts";

/** The anchors that GitHub gives a page's headings. */
function anchorsOf(page: string): readonly string[] {
  return Array.from(proseOf(page).matchAll(/^#+ (.+)$/gm), ([, title]) =>
    title!
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
      .replaceAll(" ", "-"),
  );
}

/** A page's relative links, as paths from the root with their anchors. */
function linksOf(page: string): readonly string[] {
  const prose = proseOf(page).replaceAll(/`[^`]*`/g, "");
  return Array.from(prose.matchAll(/\]\((?!\w+:)([^)\s]+)\)/g), ([, target]) =>
    target!.startsWith("#") ? page + target! : join(dirname(page), target!),
  );
}

function resolves(target: string): boolean {
  const [file = "", anchor] = target.split("#");
  return existsSync(join(ROOT, file)) && (anchor === undefined || anchorsOf(file).includes(anchor));
}

test("every relative link and anchor in the Markdown files resolves", () => {
  const links = PAGES.flatMap((page) => linksOf(page).map((target) => ({ page, target })));
  expect(links.length).toBeGreaterThan(100);
  expect(links.filter(({ target }) => !resolves(target))).toEqual([]);
});

test("every link in the installed manual leads to a file of the package", () => {
  const { files } = JSON.parse(read("package.json")) as { files: string[] };
  // npm always adds the licence.
  const patterns = ["LICENSE", ...files.flatMap((pattern) => [pattern, `${pattern}/**`])];
  const shipped = FILES.filter((file) => patterns.some((pattern) => matchesGlob(file, pattern)));
  const isShipped = (path: string): boolean => shipped.some((file) => `${file}/`.startsWith(`${path}/`));
  const links = PAGES.filter(isShipped).flatMap((page) => linksOf(page).map((target) => ({ page, target })));
  expect(links.length).toBeGreaterThan(100);
  expect(links.filter(({ target }) => !isShipped(target.split("#")[0]!))).toEqual([]);
});

test("a link that is named after a setting leads to the page that describes the setting", () => {
  const links = PAGES.flatMap((page) =>
    Array.from(proseOf(page).matchAll(/\[`(WEIR_\w+)`\]\(([^)#]*settings\.md)/g), ([, name, target]) => ({
      page,
      name,
      target: join(dirname(page), target!),
    })),
  );
  expect(links).not.toEqual([]);
  expect(links.filter(({ name, target }) => !read(target).includes(`\n| \`${name}\` |`))).toEqual([]);
});

test("every source file that a walk-through names exists", () => {
  const pages = PAGES.filter((page) => dirname(page) === "docs/internals/walkthroughs");
  const named = pages.flatMap((page) => proseOf(page).match(/(?<=`)[\w/.-]+\.(ts|py)(?=`)/g) ?? []);
  expect(named.length).toBeGreaterThan(20);
  expect(named.filter((file) => !FILES.includes(file))).toEqual([]);
});

test("every page that a file cites by its path exists, with the cited section", () => {
  // A released migration cannot be edited.
  const files = FILES.filter((file) => !file.startsWith("migrations/") && !file.endsWith(".png"));
  const citations = files.flatMap((file) => {
    const text = read(file).replaceAll(/https?:\/\/\S+/g, "");
    return Array.from(text.matchAll(/\bdocs\/[\w/-]+\.md(#[\w-]+)?/g), ([target]) => ({ file, target }));
  });
  expect(citations.length).toBeGreaterThan(50);
  expect(citations.filter(({ target }) => !resolves(target))).toEqual([]);
});

test.each([
  ...["getting-started", "guides", "operating", "reference", "internals", "internals/walkthroughs"].map(
    (part) => ["docs/README.md", `docs/${part}`] as const,
  ),
  ["docs/internals/decisions/README.md", "docs/internals/decisions"] as const,
])("%s links to every page in %s", (index, folder) => {
  const linked = [index, ...linksOf(index)];
  expect(PAGES.filter((page) => dirname(page) === folder && !linked.includes(page))).toEqual([]);
});
