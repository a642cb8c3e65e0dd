import js from "@eslint/js";

export default [
  js.configs.recommended,
  {
    rules: {
      eqeqeq: ["error", "smart"],
      "no-undef": "off", // tsc reports undefined names, and knows the globals of Node.js and of browsers
      "no-var": "error",
      "prefer-const": "error",
    },
  },
];
