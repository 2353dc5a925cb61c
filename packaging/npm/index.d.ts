/** The path of the program `highwater`. */
export const binary: string;

export interface Broker {
  /** HOST:PORT. */
  bootstrap: string;
  /** The URL of the schema registry and the REST proxy. */
  registry: string;
  /** What the broker has logged so far, as lines of JSON. */
  log: () => string;
  /** Ends the broker, and deletes its data. That also happens when this process ends. */
  stop: () => Promise<void>;
}

/** Starts a broker on free ports of loopback, and resolves when it serves. `settings` are broker keys. */
export function startBroker(settings?: Record<string, string | number | boolean>): Promise<Broker>;
