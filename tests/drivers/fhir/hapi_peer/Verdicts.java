import ca.uhn.fhir.context.FhirContext;
import ca.uhn.fhir.context.support.DefaultProfileValidationSupport;
import ca.uhn.fhir.validation.FhirValidator;
import ca.uhn.fhir.validation.SingleValidationMessage;
import ca.uhn.fhir.validation.ValidationOptions;
import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.hl7.fhir.common.hapi.validation.support.CommonCodeSystemsTerminologyService;
import org.hl7.fhir.common.hapi.validation.support.InMemoryTerminologyServerValidationSupport;
import org.hl7.fhir.common.hapi.validation.support.PrePopulatedValidationSupport;
import org.hl7.fhir.common.hapi.validation.support.SnapshotGeneratingValidationSupport;
import org.hl7.fhir.common.hapi.validation.support.ValidationSupportChain;
import org.hl7.fhir.common.hapi.validation.validator.FhirInstanceValidator;
import org.hl7.fhir.instance.model.api.IBaseResource;
import org.hl7.fhir.r4.model.CodeSystem;
import org.hl7.fhir.r4.model.StructureDefinition;
import org.hl7.fhir.r4.model.ValueSet;

/**
 * Runs the engine of the official validator offline. "Verdicts FOLDER" also loads the definitions in that folder.
 * For each input line "FILE" or "FILE PROFILE", it prints one line: the CPU time in milliseconds, then the issues
 * found, as [severity, location, message id, message].
 */
public class Verdicts {
  public static void main(String[] arguments) throws Exception {
    PrintStream output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    System.setOut(System.err);
    FhirContext context = FhirContext.forR4();
    PrePopulatedValidationSupport added = new PrePopulatedValidationSupport(context);
    for (String folder : arguments) {
      try (Stream<Path> files = Files.list(Path.of(folder))) {
        for (Path file : (Iterable<Path>) files.sorted()::iterator) {
          String name = file.getFileName().toString();
          if (!name.endsWith(".json") || !name.matches("(StructureDefinition|ValueSet|CodeSystem)-.*")) continue;
          IBaseResource resource = context.newJsonParser().parseResource(Files.readString(file));
          if (resource instanceof StructureDefinition) added.addStructureDefinition(resource);
          if (resource instanceof ValueSet) added.addValueSet(resource);
          if (resource instanceof CodeSystem) added.addCodeSystem(resource);
        }
      }
    }
    ValidationSupportChain chain = new ValidationSupportChain(
        new DefaultProfileValidationSupport(context), added, new CommonCodeSystemsTerminologyService(context),
        new InMemoryTerminologyServerValidationSupport(context), new SnapshotGeneratingValidationSupport(context));
    FhirInstanceValidator module = new FhirInstanceValidator(chain);
    module.setAnyExtensionsAllowed(true);
    FhirValidator validator = context.newValidator();
    validator.registerValidatorModule(module);
    Gson gson = new Gson();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      String[] fields = line.split(" ");
      ValidationOptions options = new ValidationOptions();
      for (int number = 1; number < fields.length; number++) options.addProfile(fields[number]);
      String text = Files.readString(Path.of(fields[0]));
      long started = java.lang.management.ManagementFactory.getThreadMXBean().getCurrentThreadCpuTime();
      List<Object> results = new ArrayList<>();
      try {
        for (SingleValidationMessage issue : validator.validateWithResult(text, options).getMessages())
          results.add(List.of(String.valueOf(issue.getSeverity()), String.valueOf(issue.getLocationString()),
              String.valueOf(issue.getMessageId()), String.valueOf(issue.getMessage())));
      } catch (RuntimeException error) { // for example, if a value is null
        results.add(List.of("FATAL", "", "gives up", String.valueOf(error)));
      }
      long spent = java.lang.management.ManagementFactory.getThreadMXBean().getCurrentThreadCpuTime() - started;
      results.add(0, spent / 1e6);
      output.println(gson.toJson(results));
    }
  }
}
