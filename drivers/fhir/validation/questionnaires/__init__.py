"""Checks of a QuestionnaireResponse against its Questionnaire, and of a Questionnaire's conditions.

Start with `responses`, which walks the items. `forms` reads a Questionnaire, `lookup` finds it, `enabling`
evaluates `enableWhen`, and `answers` checks single answers. FHIR R4, "Questionnaire" and
"QuestionnaireResponse"; the extensions with `sdc-` in their names are from "Structured Data Capture".
"""
