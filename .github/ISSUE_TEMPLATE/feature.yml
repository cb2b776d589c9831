name: Feature request
description: Suggest a new capability or an improvement.
labels: [enhancement]
body:
  - type: textarea
    id: problem
    attributes:
      label: What are you trying to do?
      description: Describe the task, who performs it, and what prevents it today.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: What do you propose?
      description: An example of the command, API call or screen helps.
  - type: textarea
    id: alternatives
    attributes:
      label: Which workarounds or alternatives have you considered?
