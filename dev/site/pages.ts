import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

// Copies the manual into the generator's input folder. All paths are relative to the repository's root.

/** The root of the repository. */
export const ROOT: string = join(import.meta.dirname, "../..");

const INDEX = "docs/README.md";

/** A code block or span, the target of a relative link, or the start of a placeholder such as `<name>`. */
const SYNTAX = /(`+)[^]*?(?<!`)\1(?!`)|\]\((?!\w+:|#)([^)\s#]+)|(?<!\\)<(?=[a-z][\w -]*>)(?!br>)/gi;

/** These pages mention almost every topic, and would crowd out the pages that explain the topics. */
const NOT_SEARCHED = new Set([
  "CHANGELOG.md",
  "docs/operating/upgrading-to-0.15.md",
  "docs/operating/upgrading-from-older-releases.md",
  INDEX,
]);

/** Writes a file, and the folders that lead to it. */
export function write(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

/** Writes a page, and keeps it out of Rspress's own search index, which the browser would otherwise download and build. */
export function writePage(file: string, markdown: string): void {
  write(file, `---\nsearch: false\n---\n\n${markdown}`);
}

/**
 * Writes a page for the README and for every file and folder that its links lead to. Throws if a target is missing.
 * Returns the pages that the search should cover, relative to `output`.
 */
export function copyManual(output: string): string[] {
  // The loop also visits what it adds.
  const paths = new Set(["README.md"]);
  for (const path of paths) {
    const link = (target: string): string => {
      if (target.startsWith("..") || !existsSync(join(ROOT, target)))
        throw new Error(`${path} links to ${target}, which is not in the repository.`);
      if (!/\.(png|jpg|svg)$/.test(target)) {
        paths.add(target);
        return `/${pageOf(target)}`;
      }
      cpSync(join(ROOT, target), join(output, "public", target));
      return `/${target}`;
    };
    const markdown = path.endsWith(".md") ? convert(path, link) : showSource(path, link);
    writePage(join(output, pageOf(path)), markdown);
  }
  return [...paths].filter((path) => path.endsWith(".md") && !NOT_SEARCHED.has(path)).map(pageOf);
}

function convert(path: string, link: (target: string) => string): string {
  return readFileSync(join(ROOT, path), "utf8").replaceAll(SYNTAX, (text, code?: string, target?: string) => {
    if (code !== undefined) return text;
    return target === undefined ? "\\<" : `](${link(resolve(path, target))}`;
  });
}

/** Shows a file as text, or a folder as a list, as a git host would. */
function showSource(path: string, link: (target: string) => string): string {
  const file = join(ROOT, path);
  const title = `# \`${path}\`\n\n`;
  if (statSync(file).isFile()) return `${title}~~~~~~text\n${readFileSync(file, "utf8").trimEnd()}\n~~~~~~\n`;
  const names = readdirSync(file).filter((name) => !/^(\..*|node_modules|dist)$/.test(name));
  return title + names.map((name) => `- [\`${name}\`](${link(join(path, name))})\n`).join("");
}

function resolve(page: string, target: string): string {
  return relative(ROOT, join(ROOT, dirname(page), target));
}

function pageOf(path: string): string {
  if (path.endsWith(".md")) return path.replace(/\bREADME\.md$/, "index.md");
  // The generator would take a dot for the start of the page's own extension.
  return `source/${path.replaceAll(/[^a-z\d]+/gi, "-")}.md`;
}

/** A link in the navigation. */
export interface Link {
  readonly text: string;
  readonly link: string;
}

/** A heading in the navigation, and what is under it. */
export interface Group {
  readonly text: string;
  readonly items: readonly (Link | Group)[];
}

/** The navigation, from the two levels of headings in docs/README.md, their numbered lists and the "Page" column of their tables. */
export function readContents(): Group[] {
  const [, ...parts] = readFileSync(join(ROOT, INDEX), "utf8").split(/^## /m);
  return parts.map((part) => {
    const [introduction, ...sections] = part.split(/^### /m);
    const { text, items } = readGroup(introduction!);
    const tasks = sections.filter((section) => section.includes("\n| Page |")).map(readGroup);
    return { text, items: [...items, ...tasks] };
  });
}

/** The name and topic that docs/README.md gives a page, as words without markup. Empty if the page is not listed. */
export function readTopic(page: string): string {
  const rows = readFileSync(join(ROOT, INDEX), "utf8").matchAll(/^\| \[(.+?)\]\((.+?)\) \|([^|]+)\|$/gm);
  const row = [...rows].find(([, , target]) => pageOf(resolve(INDEX, target!)) === page);
  return row === undefined ? "" : `${row[1]} ${row[3]}`.replaceAll(/\]\(.+?\)|\W/g, " ");
}

function readGroup(section: string): Group {
  return {
    text: section.slice(0, section.indexOf("\n")),
    items: Array.from(section.matchAll(/^(?:\||\d+\.) \[(.+?)\]\((.+?)\)/gm), ([, text, target]) => ({
      text: text!,
      link: `/${pageOf(resolve(INDEX, target!)).replace(/(\bindex)?\.md$/, "")}`,
    })),
  };
}
