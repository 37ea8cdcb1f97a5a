/** Reads the metrics from a server's main port. Throws if it refuses, so that a refusal does not look like a missing series. */
export async function readMetrics(baseUrl: string, token: string): Promise<string> {
  const response = await fetch(`${baseUrl}/metrics`, { headers: { authorization: `Bearer ${token}` } });
  const page = await response.text();
  if (!response.ok) throw new Error(`/metrics answered with ${response.status}: ${page}`);
  return page;
}
