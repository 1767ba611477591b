/** An item that is in at most one List, which owns these fields. */
export interface Listed<T extends Listed<T>> {
  list: List<T> | undefined;
  before: T | undefined;
  after: T | undefined;
}

/** A linked list. A Set takes several times the CPU for a large fan-out, and is slow to find its first item. */
export class List<T extends Listed<T>> {
  first: T | undefined;
  #last: T | undefined;

  add(item: T): void {
    item.list = this;
    item.before = this.#last;
    if (this.#last) this.#last.after = item;
    else this.first = item;
    this.#last = item;
  }

  remove(item: T): void {
    if (item.before) item.before.after = item.after;
    else this.first = item.after;
    if (item.after) item.after.before = item.before;
    else this.#last = item.before;
    item.list = item.before = item.after = undefined;
  }
}
