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

  /** For each field in `index`, finds the `limit` pages that have the text most often. In a tie, the shorter field wins. */
  searchAsync(text: string, { index, limit }: { index: readonly string[]; limit: number }): object[] {
    return index.map((field) => ({
      result: Array.from(this.#pages, ([id, doc]) => ({
        id,
        doc,
        count: doc[field]!.split(text.toLowerCase()).length - 1,
      }))
        .filter(({ count }) => count > 0)
        .toSorted((a, b) => b.count - a.count || a.doc[field]!.length - b.doc[field]!.length)
        .slice(0, limit),
    }));
  }
}
