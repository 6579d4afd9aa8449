name: Report a fault
description: Something does not work as the documentation says.
body:
  - type: markdown
    attributes:
      value: |
        Report a security fault privately, as SECURITY.md says. Remove join tokens and keys from everything that you paste here.
  - type: textarea
    id: steps
    attributes:
      label: What did you do, and what happened?
      description: Show the commands with their output, and say what you expected.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: The output of `weft doctor`
      description: Run it as root, on each host that takes part.
      render: text
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `weft --version`, `uname -r` and `weft engine ls`, and your distribution.
      render: text
    validations:
      required: true
