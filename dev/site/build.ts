import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, globSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";

import { copyManual, type Link, readContents, readTopic, ROOT, write, writePage } from "./pages.ts";

// The generators run as programs and are never imported, so this code can be checked without installing them.

const HERE = import.meta.dirname;
const WORK = join(HERE, "dist");
const PAGES = join(WORK, "pages");
const REFERENCE = "sdk/reference";
/** What TypeDoc makes of the tag that is on every declaration in sdk/gen/. */
const GENERATED_TAG = /^#+ Generated\n\n.*\n/gm;
/** Generated pages and pages for contributors, whose words count for less in a search. */
const SECONDARY = /^(sdk\/reference\/|docs\/internals\/|bench\/|CONTRIBUTING)/;

/** The folder of the built site. */
export const SITE: string = join(WORK, "html");

/** Builds the site for the path `base`, which starts and ends with a slash. Rejects if a link or anchor is broken. */
export async function build(base: string, signal: AbortSignal): Promise<void> {
  const run = async (command: string, ...args: readonly string[]): Promise<void> => {
    const [code] = await once(spawn(command, args, { cwd: HERE, stdio: "inherit", signal }), "exit");
    if (code !== 0) throw new Error(`The site could not be built, because ${command} ${args[0]} failed.`);
  };
  rmSync(WORK, { recursive: true, force: true });
  const searched = copyManual(PAGES);

  const lock = readFileSync(join(HERE, "package-lock.json"), "utf8");
  const installed = join(HERE, "node_modules/.weir-installed");
  if (!existsSync(installed) || readFileSync(installed, "utf8") !== lock) {
    process.stderr.write("installing the site's generator (npm ci)\n");
    await run("npm", "ci", "--include=dev", "--include=optional");
    write(installed, lock);
  }

  const entryPoints = writeEntryPoints();
  // A shared export is described under the first entry point that has it, so the main one comes first.
  const modules = new Set([
    "dist/entries/index.mts",
    ...globSync("dist/entries/*.mts", { cwd: HERE }).toSorted(),
  ]);
  await run("node_modules/.bin/typedoc", "--out", join(PAGES, REFERENCE), ...modules);
  for (const page of globSync(join(REFERENCE, "**/*.md"), { cwd: PAGES })) {
    const markdown = readFileSync(join(PAGES, page), "utf8");
    // Protobuf messages repeat the same field names many times over, so only the lists of exports are searched.
    const withoutTags = markdown.replaceAll(GENERATED_TAG, "");
    if (withoutTags === markdown) searched.push(page);
    writePage(join(PAGES, page), withoutTags);
  }

  cpSync(join(ROOT, "console/src/shell/logo.svg"), join(PAGES, "public/logo.svg"));
  const config = join(WORK, "rspress.config.mjs");
  write(config, `export default ${JSON.stringify(configure(base, entryPoints))};\n`);
  await run("node_modules/.bin/rspress", "build", "--config", config);

  for (const page of searched) markForSearch(page);
  await run(
    "node_modules/.bin/pagefind",
    "--site",
    SITE,
    "--exclude-selectors",
    ".rp-header-anchor",
    "--quiet",
  );
}

/** Marks the text of a built page for Pagefind, which skips the navigation and all unmarked pages. */
function markForSearch(page: string): void {
  const file = join(SITE, page.replace(/\.md$/, ".html"));
  const ranking = SECONDARY.test(page) ? 'weight="0.25"' : `meta="topic:${readTopic(page)}"`;
  const attributes = `data-pagefind-body data-pagefind-${ranking}`;
  write(file, readFileSync(file, "utf8").replace('class="rp-doc rspress-doc"', `$& ${attributes}`));
}

/** Writes a module for each of the SDK's entry points, so that TypeDoc names it as users import it. */
function writeEntryPoints(): readonly Link[] {
  const { exports } = JSON.parse(readFileSync(join(ROOT, "sdk/package.json"), "utf8")) as { exports: object };
  const subpaths = Object.keys(exports).filter((subpath) => !subpath.includes("*"));
  return subpaths.map((subpath) => {
    const [name, file] = [join("@weir/sdk", subpath), subpath === "." ? "index" : subpath];
    const source = JSON.stringify(join(ROOT, "sdk", `${file}.ts`));
    write(join(WORK, "entries", `${file}.mts`), `/** @module ${name} */\nexport * from ${source};\n`);
    return { text: name, link: join("/", REFERENCE, "sdk", subpath, "/") };
  });
}

function configure(base: string, entryPoints: readonly Link[]): object {
  const parts = [...readContents(), { text: "SDK reference", items: entryPoints }];
  return {
    title: "Weir",
    icon: "/logo.svg",
    root: PAGES,
    outDir: SITE,
    base,
    // By default it builds every page a second time, as Markdown for language models.
    llms: false,
    builderConfig: {
      performance: { printFileSize: false },
      source: { define: { PAGEFIND_URL: JSON.stringify(`${base}pagefind/pagefind.js`) } },
    },
    search: { searchHooks: join(HERE, "search.ts") },
    globalStyles: join(HERE, "site.css"),
    markdown: { link: { checkDeadLinks: true, checkAnchors: true } },
    themeConfig: {
      nav: [
        { text: "Manual", link: "/docs/" },
        { text: "SDK reference", link: `/${REFERENCE}/` },
      ],
      sidebar: { "/": parts.map((part, index) => ({ ...part, collapsible: true, collapsed: index > 0 })) },
    },
  };
}
