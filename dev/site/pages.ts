import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

// Copies the manual into the generator's input folder. All paths are relative to the repository's root.

/** The root of the repository. */
export const ROOT: string = join(import.meta.dirname, "../..");

/** A code block or span, the target of a relative link, or the start of a placeholder such as `<name>`. */
const SYNTAX = /(`+)[^]*?(?<!`)\1(?!`)|\]\((?!\w+:|#)([^)\s#]+)|(?<!\\)<(?=[a-z][\w -]*>)(?!br>)/gi;

/** Writes a file, and the folders that lead to it. */
export function write(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

/** Marks a page so that the search leaves it out. */
export function hideFromSearch(markdown: string): string {
  return `---\nsearch: false\n---\n\n${markdown}`;
}

/** Writes a page for the README and for every file and folder that its links lead to. Throws if one is missing. */
export function copyManual(output: string): void {
  // Nothing links to the runbook's old address, but released alert rules do. The loop also visits what it adds.
  const paths = new Set(["README.md", "docs/operations.md"]);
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
    // A search shows only a few pages, and the changelog mentions almost everything.
    const searched = path.endsWith(".md") && path !== "CHANGELOG.md";
    write(join(output, pageOf(path)), searched ? markdown : hideFromSearch(markdown));
  }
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

/** The parts of the manual, from the headings of docs/README.md and the first column of their tables. */
export function readContents(): { readonly text: string; readonly items: readonly Link[] }[] {
  const index = "docs/README.md";
  const [, ...parts] = readFileSync(join(ROOT, index), "utf8").split(/^## /m);
  return parts.map((part) => ({
    text: part.slice(0, part.indexOf("\n")),
    // A table under a smaller heading is not a list of pages.
    items: Array.from(part.split(/^### /m)[0]!.matchAll(/^\| \[(.+?)\]\((.+?)\)/gm), ([, text, target]) => ({
      text: text!,
      link: `/${pageOf(resolve(index, target!)).replace(/(\bindex)?\.md$/, "")}`,
    })),
  }));
}
