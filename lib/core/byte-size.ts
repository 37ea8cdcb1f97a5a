/** Formats a size, such as "512 B" or "1.5 KiB". */
export function formatBytes(size: number | bigint): string {
  const bytes = Number(size);
  if (bytes < 1024) return `${Math.round(bytes)} B`;
  const power = Math.min(4, Math.floor(Math.log2(bytes) / 10));
  return `${(bytes / 1024 ** power).toFixed(1)} ${"KMGT".charAt(power - 1)}iB`;
}
