"""Made from proto/ by script/generate-stubs."""
