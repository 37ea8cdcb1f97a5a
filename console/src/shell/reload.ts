// Reloads the page when the server has a newer build. Only the builds of `npm start -- --watch` include this file.

const POLL_MS = 1000;

function buildOf(page: Document): string | undefined {
  return page.querySelector<HTMLMetaElement>('meta[name="watch-build"]')?.content;
}

async function reloadIfRebuilt(): Promise<void> {
  const response = await fetch(document.baseURI, { signal: AbortSignal.timeout(POLL_MS) });
  const latest = buildOf(new DOMParser().parseFromString(await response.text(), "text/html"));
  if (latest !== undefined && latest !== buildOf(document)) location.reload();
}

// The request fails while the server restarts.
setInterval(() => void reloadIfRebuilt().catch(() => {}), POLL_MS);
