// Keeps two functions from having one name, and with it the same keys.

export class FunctionNames {
  /** Weak, so that an application that makes up names at run time pays only for the names. */
  readonly #functions = new Map<string, WeakRef<object>>();

  /** Functions with the same code can differ in what they have captured, so only the very same one may come again. */
  claim(name: string, load: object): void {
    const known = this.#functions.get(name);
    if (known === undefined) {
      this.#functions.set(name, new WeakRef(load));
    } else if (known.deref() !== load) {
      throw new TypeError(
        `the name ${name} is already wrapped with another function, whose results this one would get. ` +
          `Wrap it once and share that, or put what differs, such as a tenant, into the name or the arguments. ` +
          "In a test, or in a module that is reloaded, create a new Client each time",
      );
    }
  }
}
