import { readFileSync } from "node:fs";
import { join } from "node:path";

import { listFiles } from "./repository.ts";

/** The root of the repository. */
export const ROOT: string = join(import.meta.dirname, "../..");

/** Every file that git does not ignore, by its path from the root. */
export const FILES: readonly string[] = listFiles();

/** Every Markdown file. */
export const PAGES: readonly string[] = FILES.filter((file) => file.endsWith(".md"));

/** A fenced code block. */
export interface Block {
  readonly language: string;
  readonly text: string;
}

const FENCE = /^ *```(\w*)\n(.*?)^ *```$/gms;

/** Reads a file by its path from the root. */
export function read(file: string): string {
  return readFileSync(join(ROOT, file), "utf8");
}

/** The code blocks of a page, in order. */
export function blocksOf(page: string): readonly Block[] {
  return Array.from(read(page).matchAll(FENCE), ([, language, text]) => ({
    language: language!,
    text: text!,
  }));
}

/** A page without its code blocks. */
export function proseOf(page: string): string {
  return read(page).replaceAll(FENCE, "");
}
