// The types that many modules share. The namespace `Api` is made from proto/ by tests/scripts/console-types.

/** The description of an element. */
interface Tag {
  selector: string;
  props: Props;
  children: Child[];
}

/** What can be drawn. A string always becomes text, never markup. */
type Child = Tag | string | number | false | null | undefined | Child[];

type Listeners = {
  [Name in keyof HTMLElementEventMap as `on${Name}`]?: (
    event: HTMLElementEventMap[Name] & { currentTarget: HTMLInputElement },
  ) => unknown;
};

/** Attributes and event listeners. */
interface Props extends Listeners {
  /** Identifies an element among those of its list, so that it survives a change of order. */
  key?: string | number;
  style?: Record<string, string | number>;
  /** Called after each draw, when the element is in the document. */
  drawn?: (element: HTMLElement) => void;
  [attribute: string]: unknown;
}

/** What a view is opened with: the names in its address, or empty strings. */
interface Page {
  project: string;
  service: string;
  host: string;
  /** Aborted when the view is left. */
  signal: AbortSignal;
}

/** Describes an open view as it should look now. */
type View = (snapshot: Api.Snapshot) => Child;

/** An answer that is kept up to date. After a failure it has both the last value and the error. */
interface Query<Value> {
  value: Value | undefined;
  error: string;
  /** False until the first answer since the tab became visible. */
  isCurrent: boolean;
  refresh(): void;
}

/** The class of a state. Each has a colour and an icon of its own. */
type Tone = "good" | "busy" | "warn" | "bad" | "idle";

/** A request may leave out any field. */
type Sparse<Message> = { [Field in keyof Message]?: Sparse<Message[Field]> };
type Call = keyof Api.Calls;
type RequestOf<Name extends Call> = Sparse<Api.Calls[Name]["request"]>;
type ResponseOf<Name extends Call> = Api.Calls[Name]["response"];
