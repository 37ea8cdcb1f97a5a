// Stands in for the part of FlexSearch that Rspress uses. Indexing the manual would keep the browser busy for seconds
// before the first result, although Rspress only shows literal matches, which a scan finds at once.

/** A page's fields, which Rspress has put in lower case. */
type Page = Readonly<Record<string, string>>;

/** The pages that can be searched. */
export class Document {
  readonly #pages = new Map<string, Page>();

  /** Adds a page under its address. */
  addAsync(id: string, page: Page): void {
    this.#pages.set(id, page);
  }

  /** For each field in `index`, finds up to `limit` pages with the text in it. Those that mention it most come first. */
  searchAsync(text: string, { index, limit }: { index: readonly string[]; limit: number }): object[] {
    const wanted = text.toLowerCase();
    const mentions = (page: Page): number => page["normalizedContent"]!.split(wanted).length - 1;
    const ranked = Array.from(this.#pages, ([id, doc]) => ({ id, doc, count: mentions(doc) })).toSorted(
      (a, b) => b.count - a.count,
    );
    return index.map((field) => ({
      result: ranked.filter(({ doc }) => doc[field]!.includes(wanted)).slice(0, limit),
    }));
  }
}
