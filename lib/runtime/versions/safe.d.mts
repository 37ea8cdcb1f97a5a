// The types of safe.mjs, which describes each of them.

export const OLDEST_SAFE: Readonly<Record<"Node.js" | "PostgreSQL", readonly string[]>>;
export function compareVersions(a: string, b: string): number;
export function requiredUpgrade(product: keyof typeof OLDEST_SAFE, version: string): string | undefined;
