/** What a file does not say about its cells. */
export interface CellOptions {
  readonly timeZone?: string | undefined;
  /** The text that stands for a missing value. */
  readonly null?: string | undefined;
}

/** How a file writes its values. These options can also be added when a refused file is sent. */
export interface Notation extends CellOptions {
  readonly dateOrder?: "dmy" | "mdy" | undefined;
  readonly decimalMark?: "point" | "comma" | undefined;
}

/** How a row becomes an event. */
export interface RowOptions extends Notation {
  readonly source: string;
  readonly type: string;
  readonly timeFrom: string;
  readonly idFrom?: string | undefined;
  readonly subjectFrom?: string | undefined;
  readonly severityFrom?: string | undefined;
  readonly numbers?: readonly string[] | undefined;
}
