import { readFile } from "node:fs/promises";
import { extname, join } from "node:path";
import { promisify } from "node:util";
import { gzip } from "node:zlib";

/** A file of the built console and portal. */
export interface Asset {
  readonly contentType: string;
  readonly bytes: Uint8Array;
  /** Absent if the format is already compressed. */
  readonly gzipped: Uint8Array | undefined;
}

/** The output of `npm run build:console`. Each method returns undefined if there is no such file. */
export interface BuiltFiles {
  /** A page's HTML, read each time so that a rebuild needs no restart. */
  page(name: string): Promise<string | undefined>;
  /** A file in assets/. Its name has a hash of its content, so it is cached for good. */
  asset(name: string): Promise<Asset | undefined>;
}

const CONTENT_TYPES: ReadonlyMap<string, string> = new Map([
  [".js", "text/javascript; charset=utf-8"],
  [".css", "text/css; charset=utf-8"],
  [".svg", "image/svg+xml"],
  [".woff2", "font/woff2"],
]);

export function openBuiltFiles(): BuiltFiles {
  const folder = join(import.meta.dirname, "../../console/dist");
  const assets = new Map<string, Asset>();
  return {
    page: async (name) => (await readIfExists(join(folder, name)))?.toString(),
    async asset(name) {
      const cached = assets.get(name);
      if (cached !== undefined) return cached;
      const contentType = CONTENT_TYPES.get(extname(name));
      // No slash is allowed, so a name cannot leave the folder.
      if (contentType === undefined || !/^[\w.-]{1,200}$/.test(name)) return undefined;
      const bytes = await readIfExists(join(folder, "assets", name));
      if (bytes === undefined) return undefined;
      const gzipped = contentType.startsWith("font/") ? undefined : await promisify(gzip)(bytes);
      const asset = { contentType, bytes, gzipped };
      assets.set(name, asset);
      return asset;
    },
  };
}

async function readIfExists(path: string): Promise<Buffer | undefined> {
  try {
    return await readFile(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}
