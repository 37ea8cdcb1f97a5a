import { type Unfinished } from "./deliveries.ts";
import { type ErasureCounts } from "./erasure.ts";

/** A shorter text would match too much by accident. */
export const MIN_TEXT_CHARACTERS = 4;

/** What an erasure by text is asked to find. Both parts are private. */
export interface Containing {
  readonly text: string;
  /** Narrows the events to read. It may be empty. */
  readonly filter: string;
}

/** The state of an erasure by text. It reads the events twice: first to count the matches, and then to erase them. */
export interface Scan {
  /** It ends after counting. */
  readonly isDryRun: boolean;
  readonly expectedCount?: number;
  readonly isCounting: boolean;
  /** What counting has found. It is apart from the erasure's counts, which say what was erased. */
  readonly counted: ErasureCounts;
  /**
   * The unfinished deliveries of what it has counted. A dry run reports them, and any other erasure starts only if they finish.
   * Absent if it may cancel them.
   */
  readonly unfinished?: Unfinished | undefined;
  /** The names of the first events that it counted. */
  readonly examples: readonly string[];
  /** Likewise for those that it leaves alone, although they may be meant. */
  readonly nearMisses?: readonly string[];
  readonly unexamined?: readonly string[];
}
