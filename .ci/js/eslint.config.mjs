import js from "@eslint/js";

export default [
  js.configs.recommended,
  {
    rules: {
      eqeqeq: ["error", "smart"],
      "no-undef": "off", // tsc reports undefined names, and knows the globals of Node.js and of browsers
      "no-var": "error",
      "prefer-const": "error",
      "preserve-caught-error": "off", // the SDK reports an error's cause, so it adds none that the message repeats
    },
  },
];
