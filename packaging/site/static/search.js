// People search for flags and paste error messages, but the search engine takes a leading hyphen for "not", and a colon for
// the end of a field's name. The search box therefore hides these operators from the theme, which has no option for that.
const searchBox = document.querySelector(".md-search__input");

Object.defineProperty(searchBox, "value", {
  get: () => Reflect.get(HTMLInputElement.prototype, "value", searchBox).replace(/[:~^+*"'`]|(?<!\w)-+/g, " ").trim(),
  set(/** @type {string} */ text) {
    Reflect.set(HTMLInputElement.prototype, "value", text, searchBox);
  },
});
