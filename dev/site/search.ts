// Runs in the browser, and fills Rspress's search panel with Pagefind's results.

/** The address of Pagefind's script, with the site's base path. The build defines it. */
declare const PAGEFIND_URL: string;

const MAX_RESULTS = 10;
const MAX_WORDS = 8;

/** The part of a page under one heading. */
interface Section {
  readonly title: string;
  readonly url: string;
  /** HTML, with each matching word in a `<mark>`. */
  readonly excerpt: string;
  readonly weighted_locations: readonly { readonly balanced_score: number }[];
}

interface Page {
  readonly meta: { readonly title: string };
  readonly url: string;
  readonly excerpt: string;
  readonly sub_results: readonly Section[];
}

interface Pagefind {
  options(options: object): Promise<void>;
  search(
    query: string,
  ): Promise<{ results: readonly { id: string; score: number; data(): Promise<Page> }[] }>;
}

/** Rspress calls this hook for each query. It replaces the panel's results with the best section of each matching page. */
export async function onSearch(query: string, [panel]: readonly [{ result: object[] }]): Promise<void> {
  const pagefind = (await import(/* webpackIgnore: true */ PAGEFIND_URL)) as Pagefind;
  // Rspress adds the base path to links. Pagefind's default ranking favours short pages over the guides.
  const ranking = { pageLength: 0.3, metaWeights: { title: 2, topic: 5 } };
  await pagefind.options({ baseUrl: "/", excerptLength: 20, ranking });
  // Pagefind finds only pages that have every word, so each word of an unquoted query adds its own score.
  // Words of one or two letters are skipped, because they match the start of too many other words.
  const words = query.includes('"') ? [] : (query.match(/\S{3,}/g) ?? []).slice(0, MAX_WORDS);
  const searches = await Promise.all([...new Set([query, ...words])].map((text) => pagefind.search(text)));
  const matches = searches.flatMap((search) => search.results).toSorted((a, b) => b.score - a.score);
  const results = [...Map.groupBy(matches, (match) => match.id).values()]
    .map((group) => ({ best: group[0]!, score: group.reduce((sum, match) => sum + match.score, 0) }))
    .toSorted((a, b) => b.score - a.score);
  const pages = await Promise.all(results.slice(0, MAX_RESULTS).map(({ best }) => best.data()));
  panel.result = pages.map(toSuggestion);
}

function toSuggestion(page: Page): object {
  const [section] = page.sub_results.toSorted((a, b) => scoreOf(b) - scoreOf(a));
  const { url, excerpt } = section ?? page;
  const { title } = page.meta;
  return {
    type: "content",
    title: section === undefined || section.title === title ? title : `${title} › ${section.title}`,
    link: url.replace(/\.html\b/, ""),
    ...parseExcerpt(excerpt),
  };
}

function scoreOf(section: Section): number {
  return section.weighted_locations.reduce((sum, word) => sum + word.balanced_score, 0);
}

/** Converts an excerpt to plain text and the ranges to highlight. */
function parseExcerpt(html: string): object {
  let statement = "";
  const highlightInfoList: { start: number; length: number }[] = [];
  for (const [index, part] of html.split(/<\/?mark>/).entries()) {
    const text = part.replaceAll("&lt;", "<").replaceAll("&gt;", ">");
    if (index % 2 === 1) highlightInfoList.push({ start: statement.length, length: text.length });
    statement += text;
  }
  return { statement, highlightInfoList };
}
